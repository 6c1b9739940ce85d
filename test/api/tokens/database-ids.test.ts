// tags: not-on-postgres-store
/** Who learns a database's id, and who is named for an alarm. */
import { expect, test } from "vitest";
import { xidOf, xidPrefixOf } from "../../../client/src/xid-format.ts";
import { checkOutboxes } from "../../../shared/diagnosis/outboxes.ts";
import { digestOf } from "../../../shared/telemetry/database-ids.ts";
import { logProblem, withLog } from "../../../shared/telemetry/log.ts";
import { expectOk } from "../../support/steps/moves.ts";
import { beat, newDatabaseId, outboxOf } from "../../support/steps/outboxes.ts";
import { bearer } from "../../support/token-file.ts";
import { twoTeams } from "./teams.ts";

test("the metrics name a database by a digest, which is enough to forget it", async () => {
  const { root, shop, url } = await twoTeams();
  const id = newDatabaseId();
  expectOk(await beat(shop, id, { periodSeconds: 30 }), 201);
  const metrics = await (await fetch(`${url}/metrics`, { headers: bearer("root") })).text();
  const digest = String(/^cairn_relay_silent\{database="shop",id="([0-9a-f]{16})"\}/m.exec(metrics)?.[1]);
  expect(metrics).not.toContain(id);
  expect(await outboxOf(root, id)).toMatchObject({ digest });

  // A session that has the digest as its id doesn't get in the way.
  expectOk(await beat(shop, digest), 201);
  for (let i = 0; i < 2; i++) expectOk(await root.call("DELETE", `/outboxes/${digest}`), 204);
  expect(await outboxOf(root, id)).toBeUndefined();
});

test("a log line has the digest in each place of the id, and other ids as they are", () => {
  const [id, random] = [newDatabaseId(), "ab".repeat(12)];
  const fieldsOf = (database: string) => ({
    xid: xidOf(database + random),
    session: `db-${database}`,
    key: `SESSION#db-${database}`,
    request: { xidPrefix: xidPrefixOf(database) },
    detail: `transaction ${database}${random}0201 has ended`,
    others: [xidOf(random), xidOf(`${random}0201`), `my-db-${"c".repeat(16)}`],
  });
  const lines: unknown[] = [];
  withLog(
    (line) => lines.push(JSON.parse(line)),
    () => logProblem("it failed", fieldsOf(id)),
  );
  expect(lines).toEqual([{ problem: "it failed", ...fieldsOf(`[${digestOf(id)}]`) }]);
});

test("each problem of an outbox names the token that has reported it", async () => {
  const { root, shop } = await twoTeams();
  const id = newDatabaseId();
  await beat(shop, id, { name: "payroll", periodSeconds: 30 });
  await beat(root, id, { name: "payroll", setAside: 1, sender: "shop" });
  const entry = await outboxOf(root, id);
  expect(entry).toMatchObject({ sender: "root", relay: { sender: "shop" } });

  const page = { outboxes: [{ ...entry, relay: { ...entry?.relay, silent: true } }] };
  const { outboxes } = await checkOutboxes({ call: async () => page as never, nowMs: Date.now } as never, 300);
  expect(outboxes[0]?.problems.map(({ text }) => text)).toEqual([
    expect.stringMatching(/has been silent .* The report came from "shop"\.$/),
    expect.stringMatching(/set aside .* The report came from "root"\.$/),
  ]);
});

// tags: nightly
/** An application's database goes on, and Cairn goes back to a backup. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { eventually } from "../../support/poll.ts";
import { usePostgres } from "../../support/postgres.ts";
import { bodiesOf, expectOk } from "../../support/steps/moves.ts";
import { runCairn } from "../cli/cairn.ts";
import { newFolder, serviceOn } from "./rig.ts";

const postgres = usePostgres();

it("prepared branches follow the database without resume(), the outbox goes on, and a reconcile sends later messages again", async () => {
  const { pool } = postgres;
  const [dataDir, restored, backup] = [newFolder(), newFolder(), join(newFolder(), "backup")];
  const original = await serviceOn(dataDir);
  expectOk(await original.c.declare("q"), 201);
  const connect = (url: string, outbox: boolean) =>
    withPostgres(new Cairn({ url }), pool, { schema: "cairn", recoverEverySeconds: 0, outbox });
  const outbox = await connect(original.baseUrl, true);
  await outbox.transaction((tx) => tx.send("q", "outbox, before"));
  await outbox.flush();
  await outbox.stop();
  const db = await connect(original.baseUrl, false);

  // The lock holds both transactions between their prepare and their commit, at which the second one fails.
  await pool.query("create table once (n int unique deferrable initially deferred)");
  const lock = await pool.connect();
  await lock.query("begin; lock table cairn.cairn_transactions in share mode");
  const committed = db.transaction((tx) => tx.send("q", "committed"));
  const failed = db
    .transaction(async (tx) => {
      await tx.query("insert into once values (1), (1)");
      await tx.send("q", "rolled back");
    })
    .catch((error) => error.code);
  await expect.poll(() => original.c.recover()).toHaveLength(2);
  expect(await runCairn(["backup", backup, "--data", dataDir])).toMatchObject({ code: 0 });
  await lock.query("rollback");
  lock.release();
  await committed;
  expect(await failed).toBe("23505");
  await db.transaction((tx) => tx.send("q", "after the backup"));
  await db.recover();
  await db.stop();
  await original.stop();

  expect(await runCairn(["restore", backup, "--data", restored])).toMatchObject({ code: 0 });
  const reconciled = await runCairn(["reconcile", "--data", restored, "--from", postgres.url]);
  expect(reconciled, reconciled.out + reconciled.err).toMatchObject({ code: 0 });
  const { c, baseUrl } = await serviceOn(restored);
  const after = await connect(baseUrl, true);
  const recovered = async () => {
    await after.recover();
    expect(await c.recover()).toEqual([]);
  };
  await eventually(recovered, { withinMs: 120_000, everyMs: 500 });
  await after.transaction((tx) => tx.send("q", "outbox, after"));
  await after.flush();
  await after.stop();
  expect(await bodiesOf(c, "q")).toEqual(['"outbox, before"', '"committed"', '"after the backup"', '"outbox, after"']);
});

// tags: nightly
/** Version 0.7 has no cohorts, and today's service has none on a store that version 0.7 may still use. */
import { expect, it, onTestFinished } from "vitest";
import { type BeginsCohorts, Cairn, type Outgoing } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startService } from "../../support/servers/service.ts";
import { today, useRelease } from "../../system/upgrade/release-code.ts";

const release = useRelease("14567f25");
/** The service refuses to keep its store on a server with `fsync=off`. */
const postgres = usePostgres("fsync=on");

it("an older service, and then its store, refuse a cohort with the way out, and nothing is committed", async () => {
  const env = {
    DYNAMODB_ENDPOINT: undefined,
    SQS_ENDPOINT: undefined,
    CAIRN_DATABASE: postgres.url,
    CAIRN_TABLE: "jobs",
  };
  await postgres.pool.query("create table imports (id int)");
  for (const [root, reason] of [
    [release, /version 0\.8 or later/],
    [today, /has level 5: run `cairn store upgrade/],
  ] as const) {
    const service = await startService({ root, env });
    onTestFinished(async () => void (await service.stop()));
    await using cairn = new Cairn({ url: service.baseUrl });
    const db = await withPostgres(cairn, postgres.pool, { schema: "cairn", outbox: true });
    const queue = await cairn.queue("orders").declare();
    const begin = async (tx: Outgoing & BeginsCohorts, size: number): Promise<void> => {
      const cohort = await tx.beginCohort(queue, "report");
      await tx.send(queue, "outside");
      for (let n = 0; n < size; n++) await tx.send(queue, n, { cohort });
    };
    await expect(cairn.transaction((tx) => begin(tx, 1))).rejects.toThrow(reason);
    // Concurrent transactions may share a call.
    const imports = [0, 1, 1, 1, 1, 600].map((size) =>
      db.transaction((tx) => tx.query("insert into imports values (7)").then(() => begin(tx, size))),
    );
    await Promise.all(imports.map((importing) => expect(importing).rejects.toThrow(reason)));
    await db.flush();
    expect((await postgres.pool.query("table imports")).rows).toEqual([]);
    expect([await queue.stats(), await Array.fromAsync(queue.timers())]).toMatchObject([{ available: 0 }, []]);
  }
});

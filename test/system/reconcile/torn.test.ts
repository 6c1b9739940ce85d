// tags: slow not-on-postgres-store not-on-dynamodb
/** A backup of DynamoDB reads each record at another moment, so it may have a transaction's outcome without its jobs, or the reverse. */
import { expect, it } from "vitest";
import { batchOf } from "../../../cli/reconcile/replay.ts";
import { numbered } from "../../support/names.ts";
import { usePostgres } from "../../support/postgres.ts";
import { depthOf, onPostgres, openSite } from "./site.ts";

const postgres = usePostgres();

it.each(["before", "after"] as const)(
  "a job and its reply exist once if a backup has read the queues %s their transaction, and nothing else",
  async (queuesFrom) => {
    const site = await openSite("dynamodb", postgres);
    const { db } = await onPostgres(site, postgres);
    const [jobs, replies] = [await site.cairn.queue("jobs").declare(), await site.cairn.queue("replies").declare()];
    // This one has its body in a record of its own.
    await jobs.send("x".repeat(5_000));
    await jobs.send("job");
    await site.passTime(60);
    const before = await site.records();
    const time = new Date(site.now()).toISOString();
    // Each group has a batch. So many don't fit into the outcome, from which the repair of a table would put them back.
    const bodies = numbered(20);
    const consumer = db.consume(
      "jobs",
      async (job, tx) => {
        for (const body of job.body === "job" ? bodies : []) await tx.send("replies", body, { group: body });
      },
      { waitSeconds: 1 },
    );
    await expect.poll(async () => (await replies.stats()).available).toBe(bodies.length);
    await expect.poll(() => depthOf(site, "jobs")).toBe(0);
    await consumer.stop();
    await site.kill();
    const after = await site.records();
    const [queues, others] = queuesFrom === "before" ? [before, after] : [after, before];

    await site.lose();
    await site.fill([...queues.filter(batchOf), ...others.filter((item) => !batchOf(item))]);
    await site.run("store", "repair", ...site.flags(), "--backup-time", time);
    await site.succeeds(...site.reconciling());

    await site.start();
    expect(await depthOf(site, "jobs")).toBe(0);
    expect((await Array.fromAsync(replies.messages())).map(({ body }) => body)).toEqual(bodies);
  },
);

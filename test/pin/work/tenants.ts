/** Tenants that take turns, and the slots and spans of tenants with a limit. */
import { expectOk, expectXa } from "../../support/steps/moves.ts";
import { jobsOf } from "../../support/steps/tenants.ts";
import { timersOn } from "../../support/steps/timers.ts";
import { declare, HOUR, searchUntil, send, sendAndLease, type Work } from "../stage.ts";

/** One tenant floods the queue. The others have a job that waits, a dead letter, a timer and a prepared send. */
export const tenants: Work = async ({ c }) => {
  await declare(c, { "tenant-letters": {}, tenants: { tenants: true, deadLetterQueue: "tenant-letters" } });
  expectOk(await c.reject([await sendAndLease(c, "tenants", { body: "dead", tenant: "unlucky" })]));
  await send(c, "tenants", ...jobsOf("flood", 150));
  await send(c, "tenants", { body: "quiet", tenant: "corner shop ü" });
  await send(c, "tenants", "no tenant");
  const message = { body: "timer", tenant: "punctual", maxPerTenant: 4 };
  expectOk(await timersOn(c, "tenants").set("t", { inSeconds: HOUR, message }));
  const messages = [{ body: "prepared", tenant: "careful", maxPerTenant: 5 }];
  expectXa(await c.prepare("1.07.", { enqueue: [{ queue: "tenants", messages }] }), "XA_OK");
};

/**
 * Each tenant is at its limit, and has two jobs that wait. `usual` has the queue's limit, and `large` one of its own. The job of `held`
 * belongs to a prepared branch. The slot of `idle` names a job that has ended.
 */
export const slots: Work = async ({ c, deliveries }) => {
  await declare(c, { slots: { tenants: true, maxPerTenant: 2 } });
  expectOk(await c.accept([await sendAndLease(c, "slots", { body: "idle 0", tenant: "idle", maxPerTenant: 1 })]));
  for (const [tenant, limit] of Object.entries({ usual: 2, large: 3, held: 1 })) {
    const jobs = jobsOf(tenant, limit + 2).map((job) => (tenant === "usual" ? job : { ...job, maxPerTenant: limit }));
    for (const job of jobs.slice(0, limit)) deliveries[job.body] = await sendAndLease(c, "slots", job);
    await send(c, "slots", ...jobs.slice(limit));
  }
  expectXa(await c.prepare("1.08.", { accept: [String(deliveries["held 0"])] }), "XA_OK");
};

/**
 * In each queue, a search has passed the flood of a tenant at its limit of 1. That is the queue's limit in `spans`, and the jobs' own in
 * `delay-spans`, whose span also has a delayed job. The last jobs have a higher limit, so only a wrong span can hold them back.
 */
export const tenantSpans: Work = async (stage) => {
  const { c, deliveries } = stage;
  await declare(c, { spans: { tenants: true, maxPerTenant: 1 }, "delay-spans": { tenants: true } });
  const free = { tenant: "flood", maxPerTenant: 5 };
  for (const [queue, limit] of Object.entries({ spans: {}, "delay-spans": { maxPerTenant: 1 } })) {
    deliveries[queue] = await sendAndLease(c, queue, { body: "running", tenant: "flood", ...limit });
    for (const job of jobsOf("flood", 20)) await send(c, queue, { ...job, ...limit });
    if (queue === "delay-spans") await send(c, queue, { ...free, body: "delayed", delaySeconds: HOUR / 2 });
    await searchUntil(stage, queue, "DELAYS", "n");
    await send(c, queue, { ...free, body: "behind" });
  }
};

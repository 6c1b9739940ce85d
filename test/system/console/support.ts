import { Cairn, type Queue } from "../../../client/src/index.ts";
import type { Client } from "../../support/http/client.ts";
import { begin, consume, endAndPrepare, enqueueBodies, expectOk, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { emptyService, type TestService } from "./service.ts";

export { emptyService };

/** Two declared queues: `payments` has two failed jobs, and `receipts` has none. */
export async function declaredService(): Promise<TestService & { readonly cairn: Cairn }> {
  const service = await emptyService();
  const cairn = new Cairn({ url: service.url });
  await cairn.queue("receipts").declare();
  const payments = await cairn.queue("payments").declare();
  for (const id of [7, 8]) await failJob(payments, id);
  return { ...service, cairn };
}

export async function failJob(queue: Queue, id: number): Promise<void> {
  await queue.send({ order: id }, { key: `order:${id}` });
  for await (const delivery of queue.deliveries()) return delivery.reject("the card was declined");
}

/**
 * Two cohorts on `rows`, whose final jobs wait on `reports`. Each has a job that is done, a failed, a retrying and a waiting one, and so
 * have the jobs without a cohort. The body of a job names its cohort and its state.
 */
export async function cohortService(): Promise<TestService & { readonly cairn: Cairn }> {
  const service = await emptyService();
  const { c, url } = service;
  const cairn = new Cairn({ url });
  for (const name of ["rows", "reports"]) await cairn.queue(name).declare();
  for (const state of ["done", "failed", "retrying", "waiting"]) {
    const messages = ["june", "july"].map((cohort) => ({ body: `${cohort} ${state}`, cohort }));
    expectOk(await c.enqueue("rows", [...messages, { body: `plain ${state}` }]), 201);
    if (state === "waiting") break;
    const ids = idsOf(await take(c, "rows", 3));
    if (state === "done") expectOk(await c.accept(ids));
    if (state === "failed") expectOk(await c.reject(ids, "the row has no price"));
    if (state === "retrying") expectOk(await c.release(ids, { reason: "the database is busy", delaySeconds: 3_600 }));
  }
  for (const wait of [{ afterCohort: "june" }, { afterCohort: "july", timeoutSeconds: 12_600 }]) {
    const body = { ...wait, message: { body: "mail the report" } };
    await cairn.connection.call("PUT", `/queues/reports/timers/${wait.afterCohort}`, { body });
  }
  return { ...service, cairn };
}

/** All eight jobs of the cohort `june` have failed, and so has its final job. With its key, that would return at once if it were retried first. */
export async function failedCohortService(): ReturnType<typeof cohortService> {
  const service = await emptyService();
  const { c, url } = service;
  const cairn = new Cairn({ url });
  for (const name of ["rows", "reports"]) await cairn.queue(name).declare();
  expectOk(await c.enqueue("rows", Array(8).fill({ body: "row", cohort: "june" })), 201);
  expectOk(await c.reject(idsOf(await take(c, "rows", 8)), "the row has no price"));
  const body = { afterCohort: "june", message: { body: "mail the report", key: "report" } };
  await cairn.connection.call("PUT", "/queues/reports/timers/june", { body });
  for await (const delivery of cairn.queue("reports").deliveries()) {
    await delivery.reject("some rows have failed");
    break;
  }
  return { ...service, cairn };
}

/**
 * Three stuck jobs on `orders`, beside the dead letter `junk`: `pay` and `refund` have failed, and `crash` has lost its lease. Each has a
 * group of its own, and `ship` waits behind `pay`. The id of each job is its body.
 */
export async function withStuckJobs(): Promise<TestService> {
  const service = await emptyService();
  const { c } = service;
  expectOk(await c.call("PUT", "/queues/orders", { body: { maxDeliveries: 1 } }), 201);
  await sendJob(c, "junk");
  expectOk(await c.reject(idsOf(await take(c, "orders")), "the bank is down"));
  await getStuck(c, "pay", "order-1");
  await sendJob(c, "ship", "order-1");
  await getStuck(c, "refund", "order-2");
  await sendJob(c, "crash", "order-3");
  await take(c, "orders", 1, 30);
  await service.advanceTime(61);
  return service;
}

export const sendJob = async (c: Client, id: string, group?: string, queue = "orders"): Promise<unknown> =>
  expectOk(await c.enqueue(queue, [{ body: id, messageId: id, ...(group && { group }) }]), 201);

/** Sends a job, and fails its only attempt. */
export async function getStuck(c: Client, id: string, group?: string, queue = "orders"): Promise<void> {
  await sendJob(c, id, group, queue);
  expectOk(await c.release(idsOf(await take(c, queue)), { reason: "the bank is down" }));
}

export const idsIn = async (c: Client, queue: string, state: string): Promise<readonly string[]> =>
  expectOk(await c.browse(queue, { state })).messages.map(({ messageId }) => messageId);

export const xid = "1.6f7264657273.01";

/** As in the operating guide: a consumer that hangs, a transaction in doubt, dead letters and a full queue. */
export async function stuckService(): Promise<TestService> {
  const service = await emptyService();
  const { c } = service;
  for (const queue of ["letters", "payments", "bills"]) expectOk(await c.declare(queue), 201);
  expectOk(await c.declare("orders", { deadLetterQueue: "letters" }), 201);
  expectOk(await c.declare("stock", { maxMessages: 2 }), 201);
  await enqueueBodies(c, "stock", ["a", "b"]);
  await enqueueBodies(c, "orders", ["tea", "junk", "milk", "rice"].map(order));
  const taken = await take(await c.attached("worker-7", 3_600), "orders", 4, 40_000);
  expectOk(
    await c.reject(
      taken.slice(0, 2).map(({ deliveryId = "" }) => deliveryId),
      "no such item",
    ),
  );
  await enqueueBodies(c, "payments", ["paid"]);
  const session = await c.attached("billing", 3_600);
  const branch = await begin(session, xid);
  await consume(branch, "payments");
  await enqueueBodies(branch, "bills", ["bill"]);
  await endAndPrepare(session, xid);
  await service.advanceTime(600);
  return service;
}

export const order = (item: string): string => JSON.stringify({ item });

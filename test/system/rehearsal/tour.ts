/** Calls that together reach each route, each in a way that needs the most rights. */

import type { Attached, Deliveries } from "../../../client/src/api.ts";
import { scopeOfAction } from "../../../shared/api/sqs.ts";
import { packBody, packXids } from "../../support/steps/packs.ts";
import type { Rehearsal } from "./rehearsal.ts";

const messages = [{ body: "tea" }];

export async function callRoutes(rehearsal: Rehearsal): Promise<void> {
  await rehearsal.call("GET /health");
  await rehearsal.call("PUT /queues/dead");
  await rehearsal.call("PUT /queues/tour", { deadLetterQueue: "dead", leaseSeconds: 3_600 });
  await useQueues(rehearsal);
  await useTimers(rehearsal);
  await useExchanges(rehearsal);
  await useCommands(rehearsal);
  await useBranches(rehearsal);
  await usePacks(rehearsal);
}

async function lease(rehearsal: Rehearsal): Promise<{ readonly deliveryIds: readonly unknown[] }> {
  await rehearsal.call("POST /queues/tour/messages", { messages });
  const { deliveries } = await rehearsal.call<Deliveries>("POST /queues/tour/deliveries", { waitSeconds: 20 });
  return { deliveryIds: deliveries.map(({ deliveryId }) => deliveryId) };
}

async function useQueues(rehearsal: Rehearsal): Promise<void> {
  await rehearsal.call("POST /queues/tour/messages", { messages: [{ body: "", deliveryMode: "transient" }] });
  await rehearsal.call("PATCH /queues/tour", { maxDeliveries: 100 });
  for (const verb of ["accept", "release", "reject", "extend"]) {
    await rehearsal.call(`POST /deliveries/${verb}`, {
      ...(await lease(rehearsal)),
      ...(verb === "extend" && { leaseSeconds: 900 }),
    });
  }
  for (const path of ["", "/tour", "/tour/settings", "/tour/messages", "/tour/leases"])
    await rehearsal.call(`GET /queues${path}`);
  await rehearsal.call("GET /queues/tour/messages/summary");
  await rehearsal.call("GET /queues/tour/waits?sequence=0");
  await rehearsal.call("GET /queues/tour/chart");
  await rehearsal.call("POST /queues/tour/leases/end", { sequences: ["0", "1", "2", "3", "4", "5"] });
  for (const path of ["runs", "runs/summary"]) await rehearsal.call(`GET /queues/tour/${path}`);
  await rehearsal.call("POST /queues/tour/delays/end", { sequences: ["0"] });
  await rehearsal.call("POST /queues/tour/messages", { messages: [{ body: "sync", key: "a/b" }] });
  for (const method of ["GET", "DELETE"]) await rehearsal.call(`${method} /queues/tour/keys?key=a%2Fb`);
  await rehearsal.call("GET /queues/tour/outcomes?key=a%2Fb");
  await rehearsal.call("POST /queues/dead/redrive", {});
  await rehearsal.call("POST /queues/tour/purge", {});
}

async function useTimers(rehearsal: Rehearsal): Promise<void> {
  await rehearsal.call("PUT /queues/tour/timers/nightly", {
    message: { body: "tea" },
    cron: "0 3 * * *",
    timeZone: "Asia/Tokyo",
  });
  for (const path of ["", "/nightly"]) await rehearsal.call(`GET /queues/tour/timers${path}`);
  await rehearsal.call("PUT /queues/tour/timers/nightly", { message: { body: "tea" }, afterCohort: "tour" });
  await rehearsal.call("GET /cohorts?id=tour");
  await rehearsal.call("DELETE /queues/tour/timers/nightly");
  // For the scheduled job.
  await rehearsal.call("PUT /queues/dead/timers/due", { message: { body: "tea" }, inSeconds: 0 });
}

async function useExchanges(rehearsal: Rehearsal): Promise<void> {
  await rehearsal.call("PUT /exchanges/tour", { type: "fanout" });
  await rehearsal.call("PUT /exchanges/tour/bindings", { queue: "tour" });
  await rehearsal.call("POST /exchanges/tour/messages", { messages });
  for (const path of ["", "/bindings"]) await rehearsal.call(`GET /exchanges/tour${path}`);
  await rehearsal.call("DELETE /exchanges/tour/bindings?queue=tour");
  await rehearsal.call("DELETE /exchanges/tour");
}

export async function attach(rehearsal: Rehearsal, session: string): Promise<Record<string, string>> {
  const { epoch } = await rehearsal.call<Attached>(`PUT /sessions/${session}`, { timeoutSeconds: 3_600 });
  return { session, "session-epoch": String(epoch) };
}

/** Each route that takes commands sends to the command queue. */
async function useCommands(rehearsal: Rehearsal): Promise<void> {
  const session = await attach(rehearsal, "commands");
  const command = (line: string, body?: object): Promise<unknown> =>
    rehearsal.call(line, body, { ...session, prefer: "respond-async" });
  await command("PUT /queues/later", {});
  await command("POST /queues/tour/messages", { messages });
  await command("PUT /exchanges/later", { type: "fanout" });
  await command("PUT /exchanges/later/bindings", { queue: "later" });
  await command("POST /exchanges/later/messages", { messages });
  await command("DELETE /exchanges/later/bindings?queue=later");
  await command("DELETE /exchanges/later");
  await command("DELETE /queues/later");
  for (const verb of ["accept", "release", "reject"]) await command(`POST /deliveries/${verb}`, await lease(rehearsal));
  await rehearsal.call(
    "POST /sessions/commands/sync",
    { waitSeconds: 20 },
    { "session-epoch": session["session-epoch"] ?? "" },
  );
  for (const path of ["", "/commands", "/commands/completions"]) await rehearsal.call(`GET /sessions${path}`);
  const heartbeat = { "cairn-heartbeat": "name=shop&waiting=0&setAside=0&oldestAgeSeconds=0&periodSeconds=60" };
  await rehearsal.call("PUT /sessions/db-0123456789abcdef", {}, heartbeat);
  await rehearsal.call("GET /outboxes");
  await rehearsal.call("DELETE /outboxes/0123456789abcdef");
}

async function useBranches(rehearsal: Rehearsal): Promise<void> {
  const work = { enqueue: [{ queue: "tour", messages }] };
  const session = await attach(rehearsal, "branches");
  await rehearsal.call("POST /dtx/1.01.01/start", { timeoutSeconds: 600 }, session);
  await rehearsal.call("PUT /dtx/1.01.01/timeout", { timeoutSeconds: 900 }, session);
  await rehearsal.call("POST /dtx/1.01.01/end", {}, session);
  for (const path of ["", "/1.01.01", "/1.01.01/timeout"]) await rehearsal.call(`GET /dtx${path}`);
  await rehearsal.call("POST /dtx/1.01.01/rollback");
  await rehearsal.call("DELETE /sessions/branches");
  await rehearsal.call("POST /dtx/1.02.01/prepare", work);
  await rehearsal.call("POST /dtx/1.02.01/commit");
  await rehearsal.call("POST /dtx/1.02.02/prepare", work);
  await rehearsal.call("POST /consumers/tour/commit", { xid: "1.02.02" });
  await rehearsal.call("POST /dtx", { prepare: [{ xid: "1.03.01", ...work }] });
  await rehearsal.call("POST /dtx/1.03.01/heuristic", { outcome: "commit", reason: "tour" });
  await rehearsal.call("POST /dtx/1.03.01/forget");
  await rehearsal.call("POST /recovery", {});
  await rehearsal.call("GET /store/status");
}

/** Also the routes that otherwise only read must be able to unpack. */
async function usePacks(rehearsal: Rehearsal): Promise<void> {
  const part = { send: [["tour", { body: "x".repeat(600) }]] } as const;
  for (const unpack of [
    (xid: string) => rehearsal.call(`GET /dtx/${xid}`),
    (xid: string) => rehearsal.call(`GET /dtx/${xid}/timeout`),
    (xid: string) => rehearsal.call(`GET /queues/tour/branch?xid=${xid}`),
    (xid: string) => rehearsal.call(`PUT /dtx/${xid}/timeout`, { timeoutSeconds: 900 }),
    (xid: string) => rehearsal.call(`POST /dtx/${xid}/prepare`),
    (xid: string) => rehearsal.call(`POST /dtx/${xid}/commit`),
    (xid: string) => rehearsal.call("POST /dtx", { commit: [{ xid }] }),
  ]) {
    const { xid, parts } = packXids(2);
    await rehearsal.call(`POST /dtx/${xid}/prepare`, packBody([part, part]));
    await unpack(parts[0] ?? xid);
    await rehearsal.call("POST /dtx", { commit: parts.map((one) => ({ xid: one })) });
  }
}

/** Both paths of each scope. */
export async function callSqsRoutes(rehearsal: Rehearsal): Promise<void> {
  // A send to such a queue uses the command queue.
  await rehearsal.call("PUT /queues/transient", { messageDurability: "never" });
  for (const ending of ["", "/"]) {
    for (const [action, parameters] of [
      ["CreateQueue", { QueueName: "by-sqs" }],
      ["GetQueueUrl", { QueueName: "by-sqs" }],
      ["SendMessage", { QueueUrl: "by-sqs", MessageBody: "tea" }],
      ["SendMessage", { QueueUrl: "transient", MessageBody: "tea" }],
      ["ReceiveMessage", { QueueUrl: "by-sqs" }],
      ["PurgeQueue", { QueueUrl: "by-sqs" }],
    ] as const) {
      await rehearsal.call(`POST /sqs/${scopeOfAction[action]}${ending}`, parameters, {
        "x-amz-target": `AmazonSQS.${action}`,
      });
    }
  }
}

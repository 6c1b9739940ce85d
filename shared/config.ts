/** Reads the environment, and creates the context of each call. */

import { ClusterCache } from "./broker/cluster/cluster.ts";
import type { OpenStore } from "./broker/cluster/membership.ts";
import { QueueCache, RecentlyCheckedBranches } from "./broker/core/context.ts";
import { Router, type RoutingContext } from "./broker/exchanges/router.ts";
import { QueueGrower } from "./broker/queues/grow.ts";
import { LONG_CALL_MS } from "./domain/limits.ts";
import { reportUsage } from "./log.ts";
import { oneMachine } from "./one-machine.ts";
import { clientFor, tableClient } from "./store/client.ts";
import { DynamoStore } from "./store/dynamodb.ts";
import type { Receipt } from "./store/receipt.ts";
import { ReplicatedStore } from "./store/replication/replicated-store.ts";
import { commandQueueClient, SqsCommandQueue } from "./transport/sqs.ts";

const tableName = process.env.CAIRN_TABLE ?? "cairn";
/** Only functions that send have this variable. */
const commandQueueUrl = process.env.CAIRN_COMMAND_QUEUE_URL ?? "";

/** The table has replicas, and calls wait for them. */
const isReplicated = process.env.CAIRN_REPLICATED === "1";

/** Shared by all calls. Tests inject faults into their middleware. */
export const client = tableClient(process.env.DYNAMODB_ENDPOINT);
export const queueClient = commandQueueClient(process.env.SQS_ENDPOINT);

/**
 * With `CAIRN_FILE`, the table and the command queue are in this SQLite file, unless an endpoint is set. Bundles for
 * Lambda don't contain this code.
 */
const openTable = (stopAtMs: number) =>
  process.env.CAIRN_FILE === undefined || process.env.DYNAMODB_ENDPOINT !== undefined
    ? new DynamoStore(client, tableName, stopAtMs)
    : oneMachine(process.env.CAIRN_FILE).openTable();

const openCommandQueue = () =>
  process.env.CAIRN_FILE === undefined || process.env.SQS_ENDPOINT !== undefined
    ? new SqsCommandQueue(queueClient, commandQueueUrl)
    : oneMachine(process.env.CAIRN_FILE).queues.commands;

const openMember: OpenStore = ({ table, endpoint = process.env.DYNAMODB_ENDPOINT, region }) =>
  new DynamoStore(clientFor(endpoint, region), table);

/** For code that changes the cluster: the table without the replication layer. */
export const openCluster = () => ({
  context: { store: new DynamoStore(client, tableName), now: Date.now },
  open: openMember,
});

const cluster = new ClusterCache(openMember);

const queues = new QueueCache();
const router = new Router();
const checkedBranches = new RecentlyCheckedBranches();
const grower = new QueueGrower();

/** Time that is reserved for the response. */
const ANSWER_MS = 3_000;

export interface CallScope extends RoutingContext {
  readonly receipt: Receipt;
  readonly takeTroubles: DynamoStore["takeTroubles"];
  drain(): Promise<void>;
  waitForReplicas(): Promise<void>;
}

/** `remainingMs`: the time until the function's timeout. */
export const openCall = (remainingMs: number, isOver = () => false): CallScope => {
  const call = openScope(remainingMs);
  return {
    ...call,
    isOver,
    drain: async () => {
      const { throttles, throttled, retries } = call.takeTroubles();
      // With a time limit of its own, so that the caller does not wait long for its response.
      if (throttled.length > 0) await grower.grow(openScope(ANSWER_MS), throttled);
      await call.drain();
      reportUsage(call.receipt, throttles, retries);
    },
  };
};

const openScope = (remainingMs: number): CallScope => {
  const stopAtMs = Date.now() + Math.min(LONG_CALL_MS, remainingMs - ANSWER_MS);
  const table = openTable(stopAtMs);
  const commandQueue = openCommandQueue();
  // Waiting for replicas may take all the remaining time: a call that stopped at `stopAtMs` must wait too.
  const replicated = isReplicated
    ? new ReplicatedStore(table, cluster, Date.now() + remainingMs - ANSWER_MS)
    : undefined;
  return {
    store: replicated ?? table,
    commandQueue,
    queues,
    router,
    checkedBranches,
    now: Date.now,
    stopAtMs,
    receipt: table.receipt,
    takeTroubles: () => table.takeTroubles(),
    drain: async () => {
      await commandQueue.drain();
      await table.drain();
    },
    isReplicated,
    waitForReplicas: async () => replicated?.waitForReplicas(),
  };
};

import { routes } from "../shared/api/routes.ts";
import { sqsFunction } from "../shared/api/sqs.ts";
import {
  consumers,
  pushDispatcher,
  rejoinSchedule,
  replicaFeed,
  resourceProvider,
  schedules,
} from "../shared/resources.ts";

/** All functions. */
export const lambdas: readonly string[] = [
  ...routes,
  sqsFunction,
  ...schedules,
  rejoinSchedule,
  ...consumers,
  replicaFeed,
  pushDispatcher,
  resourceProvider,
].map(({ lambda }) => lambda);

/**
 * Megabytes by function; the default is 1,024. Lambda assigns CPU in proportion: 1,769 MB is one vCPU, the most that a single
 * thread can use. Most calls mainly wait for the table, and waiting costs less with less memory.
 */
const memory: Readonly<Record<string, number>> = {
  // These encode and write many messages: a publish up to 128 MB, a worker those of 16 commands at a time.
  "exchanges/publish": 1_769,
  "worker/commands": 1_769,
  "worker/failed-commands": 1_769,
  "stream/replicate": 1_769,
  // These read a few records, or wait up to 20 s for a worker.
  "exchanges/get": 512,
  "exchanges/list-bindings": 512,
  "sessions/get": 512,
  "sessions/completions": 512,
  "sessions/sync": 512,
  "dtx/get": 512,
  "dtx/get-timeout": 512,
  "dtx/set-timeout": 512,
  "schedule/wake": 512,
  "schedule/metrics": 512,
  // It mostly waits for targets.
  "push/dispatch": 512,
  health: 256,
};

export const memoryMegabytes = (lambda: string): number => memory[lambda] ?? 1_024;

/**
 * Functions that complete transactions. Many waiting acquires must not use up the account's concurrent executions, which these
 * need too.
 */
export const completingTransactions: readonly string[] = [
  "dtx/commit",
  "dtx/rollback",
  "recovery",
  "schedule/recovery",
];

/** Parses `-c NAME=COUNT`. */
export const parseCount = (name: string, context: unknown): number | undefined => {
  if (context === undefined) return undefined;
  const count = Number(context);
  if (Number.isInteger(count) && count > 0) return count;
  throw new Error(`${name} must be a whole number from 1, not "${context}"`);
};

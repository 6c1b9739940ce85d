/** What a piece of work gets, and the steps that several pieces take. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { Pool as MysqlPool } from "mysql2/promise";
import type { Pool } from "pg";
import type { ScannableStore } from "../../shared/store/port.ts";
import type { Client } from "../support/http/client.ts";
import type { MessageInput } from "../support/http/shapes.ts";
import { expectOk, take } from "../support/steps/moves.ts";
import { allRecords } from "../support/tables/all-records.ts";
import type { Kind } from "../system/upgrade/releases.ts";
import type { Code } from "./code.ts";
import type { NewStore } from "./stores.ts";

/**
 * The release's service on a new store. It has no worker and no schedule, so commands stay pending, and timers don't fire. It pushes
 * the queue `pushed` to a function that fails.
 */
export interface Stage {
  readonly kind: Kind;
  readonly code: Code;
  readonly url: string;
  readonly c: Client;
  /** For records that only load or a restore would cause. Write them with the functions of `code`. */
  readonly store: ScannableStore;
  /** Empty databases for the release's client. */
  readonly postgres: Pool;
  readonly mysql: MysqlPool;
  readonly urls: Readonly<Record<"postgres" | "mysql", string>>;
  /** The ids of deliveries that the tests settle, and of jobs that they wait for, by a name that they know. */
  readonly deliveries: Record<string, string>;
  readonly jobs: Record<string, string>;
  /** What the release has answered to calls that the tests repeat, by a name that they know. */
  readonly answers: Record<string, unknown>;
  /** Files that belong to this store, by their paths. */
  readonly files: Record<string, string>;
  /** Moves the clock forward. */
  wait(seconds: number): void;
  /** Stops the clock until the next `wait`. */
  stopClock(): void;
  runSchedule(): Promise<void>;
}

/** Writes records that the tests in `test/system/upgrade/` expect. It uses queues of its own, and throws if a call fails. */
export type Work = (stage: Stage) => Promise<void>;

/** What stays the same when the service starts again. */
export type Given = Omit<Stage, "kind" | "url" | "c" | "store" | "runSchedule">;

/** Starts the service, does the work, and stops it. Returns what the service has said last. */
export type Serve = (...works: readonly Work[]) => Promise<object>;

/** All that happens to one store. Returns the result of its last `serve`. */
export type Story = (serve: Serve, store: NewStore, given: Given) => Promise<object>;

/** Each store begins at this time, except a held one. */
export const START_MS = Date.parse("2025-01-01T00:00:00Z");

/** In seconds. Leases and delays last so long, because the tests expect the counts that the release gave last. */
export const HOUR = 3_600;

/** Creates each queue with its settings, in the given order. */
export async function declare(c: Client, queues: Readonly<Record<string, object>>): Promise<void> {
  for (const [queue, settings] of Object.entries(queues)) expectOk(await c.declare(queue, settings), 201);
}

/** Sends the messages in one call. A text is a body. */
export async function send(c: Client, queue: string, ...messages: readonly (string | MessageInput)[]): Promise<void> {
  const inputs = messages.map((one) => (typeof one === "string" ? { body: one } : one));
  expectOk(await c.enqueue(queue, inputs), 201);
}

/** Leases the next message for an hour, and returns the id of its delivery. */
export async function lease(c: Client, queue: string, expectedBody: string): Promise<string> {
  const [delivery] = await take(c, queue, 1, HOUR);
  assert.equal(delivery?.body, expectedBody, `the next message of ${queue}`);
  return delivery.deliveryId;
}

/** Sends a message to a queue that has no other to give, and leases it. */
export async function sendAndLease(c: Client, queue: string, message: MessageInput): Promise<string> {
  await send(c, queue, message);
  return lease(c, queue, message.body);
}

const PATIENCE_MS = 60_000;

export async function until(what: string, isReached: () => Promise<boolean>): Promise<void> {
  for (const sinceMs = performance.now(); !(await isReached()); await sleep(20)) {
    assert(performance.now() < sinceMs + PATIENCE_MS, `gave up waiting until ${what}`);
  }
}

/** Searches a queue that has no message to give, until its record with this sort key has the attribute. */
export const searchUntil = ({ c, store, wait }: Stage, queue: string, sk: string, attribute: string): Promise<void> =>
  until(`the record ${sk} of ${queue} has ${attribute}`, async () => {
    wait(6);
    assert.deepEqual(await take(c, queue), []);
    const own = (await allRecords(store)).filter(({ pk }) => String(pk).startsWith(`QUEUE#${queue}#`));
    return own.some((item) => item.sk === sk && attribute in item);
  });

// tags: not-on-postgres-store
/** The delays of pushed messages that have failed. */
import { afterEach, expect, test, vi } from "vitest";
import { BlockedMessages } from "../../../shared/broker/push/blocked.ts";
import { settlePushed } from "../../../shared/broker/push/settle-pushed.ts";
import { acquire } from "../../../shared/broker/queues/receive/acquire.ts";
import type { Delivered } from "../../../shared/domain/delivery.ts";
import type { PushOutcome, Target } from "../../../shared/domain/push.ts";
import { readBatch } from "../../../shared/records/batch.ts";
import { batchKey } from "../../../shared/records/keys.ts";
import { answered } from "../../support/steps/branches.ts";
import { declared, put } from "../../support/steps/messages.ts";
import { useTable } from "../../support/tables/table.ts";
import { delivered } from "./support.ts";

const table = useTable();
afterEach(() => vi.restoreAllMocks());

const [lowest, highest] = [0, 1 - Number.EPSILON];
const [aFunction, webhook] = [{ function: "f" }, { url: "", secret: "" }];

/** The delays in seconds of two messages of one call. Only the first random number is `random`. */
const delaysAfter = async (target: Target, deliveries: number, outcome: PushOutcome, random: number) => {
  const call = table.call();
  const queue = await declared(call);
  await put(call, queue, ["a", "b"]);
  const how = { maxMessages: 2, waitSeconds: 0, settle: "explicit", session: undefined, xid: undefined } as const;
  const leased = answered(await acquire(call, { queue: queue.name, leaseSeconds: 60, ...how }));
  const messages = leased.map((message) => ({ ...message, deliveries }));
  vi.spyOn(Math, "random").mockReturnValue(0.5).mockReturnValueOnce(random);
  await settlePushed(call, target, messages, [outcome, outcome]);
  const { batch } = leased[0] as Delivered;
  const { states } = readBatch((await call.store.read(batchKey(batch))) ?? {}, batch);
  return states.map((message) => message.state === "available" && (message.visibleAtMs - call.now()) / 1_000);
};

const blockedOften = (): PushOutcome => {
  const [blocked, message] = [new BlockedMessages(), delivered(0)];
  for (let i = 0; i < 5; i++) blocked.record(message, { kind: "blocked" });
  return blocked.record(message, { kind: "blocked" });
};

test.for<[string, Target, number, PushOutcome, number, number]>([
  ["a function's second failure", aFunction, 2, { kind: "failed" }, 2, 2],
  ["a function's twentieth failure", aFunction, 20, { kind: "declined" }, 2_700, 3_600],
  ["a webhook's second failure", webhook, 2, { kind: "failed" }, 12, 15],
  ["a webhook's twentieth failure", webhook, 20, { kind: "failed" }, 32_400, 43_200],
  ["a Retry-After above the default", webhook, 2, { kind: "failed", retryAfterSeconds: 100 }, 100, 100],
  ["a Retry-After within the jitter", webhook, 2, { kind: "failed", retryAfterSeconds: 14 }, 14, 15],
  ["a refusal with Retry-After", webhook, 2, { kind: "refused", retryAfterSeconds: 100 }, 100, 100],
  ["the sixth blocked call", aFunction, 1, blockedOften(), 23, 30],
])("the shortest and the longest delay after %s", async ([, target, deliveries, outcome, shortest, longest]) => {
  expect(await delaysAfter(target, deliveries, outcome, highest)).toEqual([shortest, shortest]);
  expect(await delaysAfter(target, deliveries, outcome, lowest)).toEqual([longest, longest]);
});

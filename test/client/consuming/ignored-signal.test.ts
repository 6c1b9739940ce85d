/** How long a consumer waits for a handler that ignores its signal, and what happens to its leases in that time. The clock is virtual. */
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { Failures } from "../../../client/src/consuming/failures.ts";
import { Handling, type Hooks } from "../../../client/src/consuming/handling.ts";
import { Leases } from "../../../client/src/consuming/leases.ts";
import type { Message } from "../../../client/src/index.ts";
import { SizeThatFits } from "../../../client/src/sending/limits.ts";
import { nextTurn, unlessAborted } from "../../../client/src/waiting.ts";

beforeEach(
  () => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "Date"] }),
);
afterEach(() => void vi.useRealTimers());

/** A batch of these messages hangs. Leases last 90 s. The first renewal, after 30 s, answers for "a" with `outcome`. */
async function hang(ids: string, hasTransaction: boolean, outcome: object = {}) {
  const calls: string[] = [];
  const errors: string[] = [];
  const call = async (_: string, path: string, { body }: { body: { deliveryIds?: string[] } }) => {
    const { deliveryIds } = body;
    const form = { body: "", deliveryCount: 1, enqueuedAt: new Date().toISOString() };
    if (deliveryIds === undefined)
      return { deliveries: [...ids].map((id) => ({ ...form, deliveryId: id, messageId: id, sequence: id })) };
    calls.push(`${path.split("/").at(-1)} ${deliveryIds.join("")}`);
    return { outcomes: deliveryIds.map((id) => ({ deliveryId: id, status: "extended", ...(id === "a" && outcome) })) };
  };
  const leases = new Leases({ call, supports: () => true } as never, "work", 90);
  const database = { health: { blame: () => "unknown", probe: async () => {} } } as never;
  const [started, end] = [Promise.withResolvers<Hooks>(), Promise.withResolvers<void>()];
  // Otherwise the next test's job would wait for this handler.
  onTestFinished(() => end.resolve());
  const run = (messages: readonly Message[], hooks: Hooks) => {
    const calling = hooks.call(
      () => {
        started.resolve(hooks);
        return end.promise;
      },
      hasTransaction ? undefined : "unguarded",
    );
    return hasTransaction ? unlessAborted(AbortSignal.any(messages.map(({ signal }) => signal)), calling) : calling;
  };
  const failures = new Failures(
    { handlerTimeoutSeconds: Number.POSITIVE_INFINITY },
    hasTransaction ? database : undefined,
  );
  const report = (error: unknown) => void errors.push((error as Error).message);
  let isFree = false;
  const handling = new Handling({ leases, failures, run, fits: new SizeThatFits(10), report })
    .handle(await leases.acquire(10, 0))
    .then(() => {
      isFree = true;
    });
  return {
    errors,
    hooks: await started.promise,
    /** Returns what has happened in that time. */
    async pass(seconds: number) {
      await vi.advanceTimersByTimeAsync(seconds * 1_000);
      await nextTurn();
      return { isFree, calls: [...new Set(calls.splice(0))] };
    },
    async finish() {
      end.resolve();
      await handling;
      return calls;
    },
  };
}

const cancelled = { status: "not-found", cancelled: true };
const lost = { status: "not-found" };
const leftRunning = expect.stringContaining("no longer waits for it");

it.for([false, true])(
  "a cancelled handler keeps its slot for one lease, which is not renewed: transaction %s",
  async (hasTransaction) => {
    const { pass, errors, finish } = await hang("a", hasTransaction, cancelled);
    await pass(30);
    expect([await pass(89), errors]).toEqual([{ isFree: false, calls: [] }, []]);
    expect([await pass(1), errors]).toEqual([{ isFree: true, calls: [] }, [leftRunning]]);
    await finish();
  },
);

it.for([false, true])("so does one that has lost its lease: transaction %s", async (hasTransaction) => {
  const { pass, errors } = await hang("a", hasTransaction, lost);
  expect(await pass(119)).toMatchObject({ isFree: false });
  expect(await pass(1)).toMatchObject({ isFree: true });
  expect(errors).toEqual([leftRunning, expect.stringContaining("the lease was lost")]);
});

it("a sibling in a transaction is renewed for one lease, and then released", async () => {
  const { pass } = await hang("ab", true, cancelled);
  await pass(30);
  expect(await pass(89)).toEqual({ isFree: false, calls: ["extend b"] });
  expect(await pass(1)).toEqual({ isFree: true, calls: expect.arrayContaining(["release b"]) });
});

it("without a transaction, the rest of the batch has all the time that it needs", async () => {
  const { pass, errors, finish } = await hang("ab", false, cancelled);
  await pass(30);
  expect([await pass(3_600), errors]).toEqual([{ isFree: false, calls: ["extend b"] }, []]);
  expect(await finish()).toEqual(["accept b", "release a"]);
});

it.for(["lost connection", "idle timeout"] as const)(
  "after a %s, a job is released only when its handler has ended",
  async (why) => {
    const { pass, hooks, errors, finish } = await hang("a", true);
    hooks.onLost(why, new Error("gone"));
    expect([await pass(3_600), errors]).toEqual([{ isFree: false, calls: ["extend a"] }, []]);
    expect([await finish(), errors]).toEqual([["release a"], ["gone"]]);
  },
);

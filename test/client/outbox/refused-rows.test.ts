/** Races in the relay, such as a queue that is created while a hand-over still takes it for missing. The outbox has one row, in memory. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it } from "vitest";
import { CairnError } from "../../../client/src/index.ts";
import type { Wanted } from "../../../client/src/outbox/port.ts";
import { Relay } from "../../../client/src/outbox/relay.ts";

const row = { id: "1", destination: "queue late", queue: "late", body: "1", age: "0" };
const absent = { exchange: null, key: null, options: null, bytes: null, fault: null };
const nothing = async () => {};

/** The `nth` hand-over does its work, but ends only after `release`. */
function relayThatHolds(nth: number) {
  const state = { hasQueue: false, hasRow: true, handOvers: 0 };
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  async function hold() {
    if (++state.handOvers !== nth) return;
    reached.resolve();
    await released.promise;
  }
  const glance = async () => ({ owner: "store", newestId: state.hasRow ? 1n : 0n, gtrids: [] });
  const outbox = {
    glance,
    async claim({ except = [] }: Wanted) {
      const rows = state.hasRow && except.length === 0 ? [{ ...row, ...absent }] : [];
      const claim = { ...(await glance()), rows, nextIds: new Map() };
      if (rows.length === 0) await hold();
      return claim;
    },
    async prepareAndRemove() {
      const { hasQueue } = state;
      if (hasQueue) state.hasRow = false;
      await hold();
      if (!hasQueue) throw new CairnError({ code: "not-found", status: 404, detail: "the queue is missing" });
    },
    release: nothing,
  };
  const run = (work: (branch: object) => Promise<void>) => work({});
  const background = {
    run,
    report: nothing,
    runLater: () => nothing,
    signal: new AbortController().signal,
    isStopped: false,
  };
  const relay = new Relay({
    identity: { storeId: "store", checkForCopies: nothing, refuseCopy: nothing, newGtrid: () => "g" },
    coordinator: { run, endings: { finish: nothing }, connection: { relays: new Set() }, background },
    outbox,
  } as never);
  return { relay, state, background, reached: reached.promise, release: released.resolve };
}

it.each([
  ["has been refused", 1],
  ["has left the refused row out", 2],
])("a drain sends the row, even if a running hand-over %s", async (_, nth) => {
  const { relay, state, reached, release } = relayThatHolds(nth);
  const hadRowWhenReported = new Set<boolean>();
  relay.onHandedOver = () => hadRowWhenReported.add(state.hasRow);
  await relay.wake();
  await reached;

  state.hasQueue = true;
  const draining = relay.drain(100_000);
  await nextTurn();
  release();
  await draining;
  expect([...hadRowWhenReported]).toEqual([false]);
});

it("a poll that meets a stop leaves the row to it, and so doesn't report a slow hand-over as failed", async () => {
  const { relay, state, background, release } = relayThatHolds(1);
  state.hasQueue = true;
  const polling = relay.poll();
  background.isStopped = true;
  await expect(polling).resolves.toBeUndefined();

  release();
  await relay.finish(100_000);
  expect(state).toMatchObject({ hasRow: false, handOvers: 1 });
});

/** The pool's shares, on a stopped clock. `test/system/postgres/operator.test.ts` has a real server whose standby is missing. */
import type { Client } from "pg";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { Pool, type Purpose } from "../../../shared/store/postgres/pool.ts";

const newClient = (): Client =>
  ({ on() {}, async connect() {}, async end() {}, connection: { stream: { destroy() {} } } }) as never;

// A caller waits 6 s for a connection, and 10 s for its answer.
it.each([
  ["while the first ones wait for a connection", [1]],
  ["while the first ones wait for their answers", [7]],
  ["after the first ones have given up", [11]],
  ["again and again", [11, 11, 1, 7, 30]],
])("commits that get no answer leave connections for the probe and for reads, if more come %s", async (_, pauses) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const pool = new Pool(newClient);
  const unanswered: Purpose[] = [];
  const use = (purpose: Purpose, roundTrip: () => Promise<string>): Promise<string> =>
    pool.use(purpose, (ask) => ask(roundTrip), expect.unreachable as () => never).catch(() => "failed");
  const hang = (purpose: Purpose) => use(purpose, () => new Promise(() => unanswered.push(purpose)));

  for (const seconds of [...pauses, 1]) {
    for (let i = 0; i < 10; i++) void hang("commit");
    await vi.advanceTimersByTimeAsync(seconds * 1_000);
  }
  void hang("probe");
  const reading = use("read", async () => "answered");
  await vi.advanceTimersByTimeAsync(7_000);

  expect(unanswered).toEqual(["commit", "commit", "commit", "commit", "probe"]);
  expect(await reading).toBe("answered");
});

describe.each([1, 2, 4])("with %i usual connections", (usual) => {
  const open = () => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const counts = { opened: 0, closed: 0 };
    const pool = new Pool(() => {
      counts.opened++;
      return Object.assign(newClient(), { end: async () => void counts.closed++ });
    }, usual);
    /** Reads, each of which gets its answer after `ms`. */
    const read = (count: number, ms: number): Promise<string[]> => {
      const roundTrip = () => new Promise<string>((resolve) => setTimeout(resolve, ms, "answered"));
      const use = () => pool.use("read", (ask) => ask(roundTrip), expect.unreachable as () => never).catch(String);
      return Promise.all(Array.from({ length: count }, use));
    };
    /** Undefined if they need longer than `ms`. */
    const within = (ms: number, reads: Promise<string[]>) => {
      const passed = vi.advanceTimersByTimeAsync(ms);
      return Promise.race([reads, passed.then(() => undefined)]).finally(() => passed);
    };
    return { counts, read, within };
  };

  it("a crowd of quick statements shares them", async () => {
    const { counts, read, within } = open();

    expect(await within(1_000, read(40, 10))).toEqual(Array(40).fill("answered"));
    expect(counts).toEqual({ opened: usual, closed: 0 });
  });

  it("behind statements that hang, the first caller waits half a second, and later ones don't", async () => {
    const { counts, read, within } = open();
    void read(usual, 5_000);
    const first = read(1, 10);

    expect([await within(490, first), counts.opened]).toEqual([undefined, usual]);
    expect([await within(50, first), await within(20, read(1, 10))]).toEqual([["answered"], ["answered"]]);
    expect(counts).toEqual({ opened: usual + 1, closed: 0 });
  });

  it("slow statements get up to six connections, and the surplus closes with their answers", async () => {
    const { counts, read, within } = open();

    expect(await within(4_000, read(8, 1_500))).toEqual(Array(8).fill("answered"));
    expect(counts).toEqual({ opened: 6, closed: 6 - usual });
  });

  it("a statement whose caller has given up takes none of them", async () => {
    const { counts, read, within } = open();
    expect(await within(10_100, read(1, 60_000))).toEqual([expect.stringContaining("has not answered")]);

    expect(await within(20, read(usual, 10))).toEqual(Array(usual).fill("answered"));
    expect(counts).toEqual({ opened: usual + 1, closed: 0 });
  });
});

it("only the first caller waits for a slow connection: neither a later one nor the end does", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const connect = () => new Promise((resolve) => setTimeout(resolve, 25_000));
  const pool = new Pool(() => Object.assign(newClient(), { connect }), 2, 30_000);
  const read = () => pool.use("read", async () => "answered", expect.unreachable as () => never).catch(() => "failed");
  const after = (ms: number, result: Promise<unknown>) =>
    vi.advanceTimersByTimeAsync(ms).then(() => Promise.race([result, "waits"]));

  expect(await after(25_000, read())).toBe("answered");
  pool.renew();
  expect(await after(6_000, read())).toBe("failed");
  expect(await after(6_000, pool.close())).toBeUndefined();
});

it("a connection that was still opening is replaced with the others", async () => {
  const clients: Client[] = [];
  const connected = Promise.withResolvers<void>();
  const pool = new Pool(() => {
    const client = Object.assign(newClient(), { connect: () => connected.promise });
    clients.push(client);
    return client;
  });
  onTestFinished(() => pool.close());

  const used = pool.use("read", async (_, client) => clients.indexOf(client), expect.unreachable as () => never);
  pool.renew();
  connected.resolve();

  expect(await used).toBe(1);
});

import { describe, expect, it } from "vitest";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import type { Acquire } from "../../../../shared/broker/queues/receive/progress.ts";
import type { Queue } from "../../../../shared/domain/queue.ts";
import { isRefusal } from "../../../../shared/domain/refusal.ts";
import { Unavailable } from "../../../../shared/store/port.ts";
import { declared, put } from "../../../support/steps/messages.ts";
import { type TestCall, useTable } from "../../../support/tables/table.ts";

const table = useTable();

const acquireAll = async (queue: Queue, settle: Acquire["settle"] = "explicit", call: TestCall = table.call()) => {
  const delivered = await acquire(call, {
    queue: queue.name,
    maxMessages: 10,
    waitSeconds: 0,
    leaseSeconds: undefined,
    settle,
    session: undefined,
    xid: undefined,
  });
  if (isRefusal(delivered)) throw new Error(delivered.detail);
  // What the caller was not told of does not count as delivered.
  expect(delivered.map(({ deliveries }) => deliveries)).toEqual(delivered.map(() => 1));
  return delivered.map(({ message }) => Buffer.from(message.body).toString().slice(0, 1));
};

/** Lets so many writes pass, and throttles what comes after. `throttles`: which commands. */
const throttleAfter = (writes: number, throttles: (command: string) => boolean): void => {
  let left = writes;
  table.around(async (command, send) => {
    if (left <= 0 && throttles(command)) throw new Unavailable("too fast");
    const answer = await send();
    if (command === "PutItem" || command === "TransactWriteItems") left -= 1;
    return answer;
  });
};

const pass = () => table.around((_, send) => send());

/** Each message has a record of its own; a capital one has its body elsewhere. */
const queueOf = async (...bodies: readonly string[]): Promise<Queue> => {
  const call = table.call();
  const queue = await declared(call);
  for (const body of bodies) await put(call, queue, [body === body.toUpperCase() ? body.repeat(3_000) : body]);
  return queue;
};

describe("an acquire that the table throttles halfway", () => {
  it.each(["explicit", "none"] as const)("answers what it has taken so far (settle: %s)", async (settle) => {
    const queue = await queueOf("a", "b", "c");
    throttleAfter(1, () => true);
    expect(await acquireAll(queue, settle)).toEqual(["a"]);
    pass();
    expect(await acquireAll(queue, settle)).toEqual(["b", "c"]);
  });

  it("leases single messages side by side, and gives back those behind one that it can't lease", async () => {
    const queue = await queueOf("a", "b", "c", "d", "e");
    const allBegun = Promise.withResolvers<void>();
    let writes = 0;
    table.around(async (command, send) => {
      const write = command === "PutItem" ? ++writes : 0;
      if (write === 5) allBegun.resolve();
      if (write > 1) await allBegun.promise;
      if (write === 3) throw new Unavailable("too fast");
      return send();
    });
    expect(await acquireAll(queue)).toEqual(["a", "b"]);
    pass();
    expect(await acquireAll(queue)).toEqual(["c", "d", "e"]);
  });

  it("fails when it has taken nothing", async () => {
    const queue = await queueOf("a");
    throttleAfter(0, (command) => command === "PutItem");
    await expect(acquireAll(queue)).rejects.toBeInstanceOf(Unavailable);
  });

  it("gives back what it can't read the bodies of, and what comes after it", async () => {
    const queue = await queueOf("a", "B", "c");
    throttleAfter(3, (command) => command === "GetItem");
    expect(await acquireAll(queue)).toEqual(["a"]);
    pass();
    expect(await acquireAll(queue)).toEqual(["B", "c"]);
  });

  it("gives all back when it can't read the first body", async () => {
    const queue = await queueOf("A", "b");
    throttleAfter(2, (command) => command === "GetItem");
    await expect(acquireAll(queue)).rejects.toBeInstanceOf(Unavailable);
    pass();
    expect(await acquireAll(queue)).toEqual(["A", "b"]);
  });

  it("answers what it has removed, though the bodies can't be deleted", async () => {
    const queue = await queueOf("A");
    throttleAfter(1, () => true);
    expect(await acquireAll(queue, "none")).toEqual(["A"]);
  });
});

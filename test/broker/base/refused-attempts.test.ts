import { describe, expect, it } from "vitest";
import { recordOvercount } from "../../../shared/broker/messages/batches/batches.ts";
import { accept, endLeases, reject, release } from "../../../shared/broker/queues/settle/settle.ts";
import { attachSession } from "../../../shared/broker/sessions/sessions.ts";
import { counterKey } from "../../../shared/records/keys.ts";
import { Unavailable } from "../../../shared/store/port.ts";
import { answered } from "../../support/steps/branches.ts";
import { bodiesOn, declared, freshName, put, take } from "../../support/steps/messages.ts";
import { answerLost, type TestCall, useTable } from "../../support/tables/table.ts";

const table = useTable("dynamodb");

/** What the table says when it refuses an attempt: nothing was written. */
const throttled = () =>
  Object.assign(new Error("too fast"), {
    name: "ProvisionedThroughputExceededException",
    $metadata: { httpStatusCode: 400 },
  });

/** Two messages, the first one leased. */
const leasedOne = async (call: TestCall, settings = {}) => {
  const queue = await declared(call, settings);
  const run = await put(call, queue, ["a", "b"]);
  return { queue, deliveries: await take(call, run, { indexes: [0] }) };
};

/** Fails the first write of a batch with this error, after another call has changed the batch. */
const failFirst = (error: () => Error, changeBatch: () => Promise<unknown>): void => {
  let updates = 0;
  table.around(async (command, send) => {
    // The first update counts the message, the second one changes the batch.
    if (command !== "UpdateItem" || ++updates !== 2) return send();
    await changeBatch();
    throw error();
  });
};

const nobody = { session: undefined, xid: undefined };

describe("an attempt that was repeated, with someone else's change in between", () => {
  it.for([
    ["throttled", throttled],
    ["lost on its way", answerLost],
  ] as const)("%s: an accept is not told as accepted when the message is back", async ([, error]) => {
    const call = table.call();
    const { queue, deliveries } = await leasedOne(call);
    failFirst(error, () => release(table.call(), { deliveries, ...nobody }, 0, undefined));
    expect(await accept(table.call(), { deliveries, ...nobody })).toEqual(["lease-lost"]);
    expect(await bodiesOn(call, queue)).toEqual(["a", "b"]);
  });

  it("throttled: an accept is not told as accepted when the message was rejected", async () => {
    const call = table.call();
    const { deliveries } = await leasedOne(call, { deadLetterQueue: (await declared(call)).name });
    failFirst(throttled, () => reject(table.call(), { deliveries, ...nobody }, undefined));
    expect(await accept(table.call(), { deliveries, ...nobody })).toEqual(["not-found"]);
  });
});

describe("an attempt without a response, while its lease ends and another consumer accepts the message", () => {
  const ends = {
    "its time": async () => table.wait(21_000),
    "a faster clock": async () => table.wait(11_000),
    "an operator": (queue: string) => endLeases(table.call(), queue, ["0"]),
    "a new epoch": (name: string) => attachSession(table.call(), name, 300),
  };
  const settles = {
    accept,
    release: (...call: Parameters<typeof accept>) => release(...call, 60, undefined),
  };

  it.for([
    ["accept", ["a"], "its time"],
    ["accept", ["a", "b"], "a faster clock"],
    ["accept", ["a", "b"], "a new epoch"],
    ["release", ["a"], "an operator"],
  ] as const)("%s in the batch %j, ended by %s: the result is unknown", async ([verb, bodies, end]) => {
    const call = table.call();
    const queue = await declared(call);
    const run = await put(call, queue, bodies);
    const { name, epoch } = answered(await attachSession(call, queue.name, 300)).session;
    const deliveries = await take(call, run, { indexes: [0], leaseSeconds: 20, session: { name, epoch } });
    let writes = 0;
    table.around(async (command, send) => {
      // An accept counts the message first.
      if (!/^(Put|Update|Delete)/.test(command) || ++writes !== (verb === "accept" ? 2 : 1)) return send();
      await ends[end](name);
      const others = await take(table.call(), run, { indexes: [0] });
      await accept(table.call(), { deliveries: others, ...nobody });
      throw answerLost();
    });
    const settling = settles[verb](table.call(), { deliveries, ...nobody });
    await expect(settling).rejects.toThrow(Unavailable);
    await expect(settling).rejects.toThrow("unknown whether");
  });
});

it("a full queue is no refusal while an earlier attempt may still arrive", async () => {
  const queue = await declared(table.call(), { maxMessages: 1 });
  await put(table.call(), queue, ["a"]);
  let lost = 0;
  table.around((command, send) =>
    command === "TransactWriteItems" && lost++ === 0 ? Promise.reject(answerLost()) : send(),
  );
  await expect(put(table.call(), queue, ["b"])).rejects.toThrow(Unavailable);
  await expect(put(table.call(), queue, ["b"])).rejects.toThrow("took no run");
});

describe("a write that succeeded although its answer was lost", () => {
  it("an accept succeeds, also when another consumer changed the same record before the retry", async () => {
    const call = table.call();
    const queue = await declared(call);
    const run = await put(call, queue, ["a", "b", "c"]);
    const [a, b] = await take(call, run);
    if (a === undefined || b === undefined) throw new Error("too few");
    let updates = 0;
    table.around(async (command, send) => {
      const answer = await send();
      if (command !== "UpdateItem" || ++updates !== 2) return answer;
      await accept(table.call(), { deliveries: [b], ...nobody });
      throw answerLost();
    });
    expect(await accept(table.call(), { deliveries: [a], ...nobody })).toEqual(["ok"]);
    expect(updates).toBe(4);
    expect(await bodiesOn(call, queue)).toEqual(["c"]);
  });

  it("a correction of a counter is made once, also beside one from a slower clock", async () => {
    const call = table.call();
    const { key } = await put(call, await declared(call), ["a", "b", "c"]);
    let lost = 0;
    table.around(async (_, send) => {
      const answer = await send();
      if (lost++ === 0) throw answerLost();
      return answer;
    });
    await recordOvercount(call, key, { enqueued: 1 });
    await recordOvercount({ ...call, now: () => call.now() - 60_000 }, key, { enqueued: 1 });
    expect(await call.store.read(counterKey(key))).toMatchObject({ nextOver: 2 });
  });

  it("an attach counts the epoch up once", async () => {
    const name = freshName("session");
    let lost = 0;
    table.around(async (command, send) => {
      const answer = await send();
      if (command === "TransactWriteItems" && lost++ === 0) throw answerLost();
      return answer;
    });
    expect(answered(await attachSession(table.call(), name, 300)).session.epoch).toBe(1);
    expect(lost).toBeGreaterThan(1);
  });
});

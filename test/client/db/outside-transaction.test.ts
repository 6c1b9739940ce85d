/** A call that commits on its own is refused if a transaction's function makes it and waits for it. Any other goes through. */
import { EventEmitter, once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import * as z from "zod";
import { type Message, outsideTransaction } from "../../../client/src/index.ts";
import { outboxOf } from "../../../client/src/postgres.ts";
import { useService } from "../../support/service.ts";
import { embed } from "../support/embedded.ts";
import { useShops } from "../support/shop.ts";
import { useSqlServer } from "../support/sql/server.ts";
import { watchWarnings } from "../support/warnings.ts";

const server = useSqlServer();
const newShop = useShops(useService(), server);
const REFUSAL = /was called inside a transaction.*outsideTransaction/;
const SURVIVED = "CAIRN_SURVIVED_ROLLBACK";

type Call = () => Promise<unknown>;
/** A transaction's function that causes the call in some way. */
type Shape = (call: Call) => unknown;

const never = new Promise<never>(() => {});

const awaitDeeply = async (depth: number, call: Call): Promise<unknown> =>
  depth === 0 ? nextTurn().then(call) : await awaitDeeply(depth - 1, call);
const returnDeeply = async (depth: number, call: Call): Promise<unknown> =>
  depth === 0 ? call() : returnDeeply(depth - 1, call);

const AWAITED: Record<string, Shape> = {
  "the function": async (call) => void (await call()),
  "the function, which returns it": (call) => call(),
  "the function, after a wait": async (call) => {
    await nextTurn();
    return call();
  },
  "200 helpers that await": (call) => awaitDeeply(200, call),
  "200 helpers that return": (call) => returnDeeply(200, call),
  "a chain of then": (call) => nextTurn().then(call).then(String).finally(String),
  "Promise.all": (call) => Promise.all([never, call()]),
  "Promise.all of helpers": (call) => Promise.all([never, awaitDeeply(1, call)]),
  "Promise.race": (call) => Promise.race([never, call()]),
  "Promise.race of helpers": (call) => Promise.race([never, awaitDeeply(1, call)]),
  "an async generator": async (call) => {
    async function* results() {
      yield await call();
    }
    for await (const _ of results());
  },
};

/** One task at a time. The task that ends starts the next, in its own asynchronous context. */
const newLimiter = () => {
  const line: Call[] = [];
  const advance = (): void => void line[0]?.().finally(() => line.shift() && advance());
  return (task: Call) =>
    new Promise((resolve, reject) => {
      if (line.push(() => Promise.try(task).then(resolve, reject)) === 1) advance();
    });
};

const OTHERS: Record<string, Shape> = {
  "a timer": (call) => void setTimeout(call),
  "a timer whose result the function awaits": (call) => new Promise((resolve) => setTimeout(() => resolve(call()))),
  "a socket": async (call) => {
    const peer = createServer((socket) => socket.end("order"));
    await once(peer.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => void peer.close());
    connect((peer.address() as AddressInfo).port, "127.0.0.1").once("data", call);
  },
  "another request's task in a limiter": async (call) => {
    const limit = newLimiter();
    const own = limit(nextTurn);
    void outsideTransaction(() => limit(() => nextTurn().then(call)));
    await own;
  },
  "another request's task, which the release of a mutex starts": async (call) => {
    const waiting = [async () => void (await call())];
    const release = () => void waiting.shift()?.();
    await nextTurn();
    release();
  },
  "a listener": (call) => new EventEmitter().on("order", async () => await call()).emit("order"),
  "a forgotten await": (call) => void call(),
  "a helper with a forgotten await": (call) => void awaitDeeply(1, call),
  "a promise with two listeners": async (call) => {
    const calling = call();
    calling.catch(() => {});
    await calling;
  },
};

/** Runs the shape, and keeps the transaction open until the call has ended. */
const openUntilCalled = async (shape: Shape, call: Call): Promise<void> => {
  const called = Promise.withResolvers<void>();
  // With `then(called.resolve)`, the function would await the call itself.
  await shape(() => call().then(() => called.resolve(), called.reject));
  await called.promise;
};

it("each call that a transaction could do is refused in its function, and stores nothing", async () => {
  const { name, cairn, queue, open, newPool } = await newShop();
  const db = await open({ outbox: true });
  await queue.schedule("kept", 1, { inSeconds: 3_600 });
  const { value: delivery } = await queue.send("taken").then(() => queue.deliveries().next());
  const outbox = outboxOf(newPool(), { schema: name });
  const slow = cairn.queue(name, { schema: z.number().refine(() => nextTurn(true)) });
  const calls = [
    ...[queue, slow].flatMap((one) => [
      () => one.send(1),
      () => one.sendAll([{ body: 1 }]),
      () => one.sendOrJoin(1, { key: "a" }),
      () => one.schedule("new", 1, { inSeconds: 60 }),
      () => outbox.send(one, 1),
    ]),
    () => queue.cancelTimer("kept"),
    () => cairn.exchange("amq.direct").publish(name, 1),
    () => delivery.accept(),
    () => db.transaction((tx) => tx.send(name, 1)),
    () => cairn.transaction((tx) => tx.send(name, 1)),
  ];
  for (const call of calls) {
    await expect.soft(db.transaction<unknown>(call), String(call)).rejects.toThrow(REFUSAL);
    await expect.soft(cairn.transaction(call), String(call)).rejects.toThrow(REFUSAL);
  }

  await db.flush();
  expect(await queue.stats()).toMatchObject({ enqueued: 1, settled: 0 });
  expect(await Array.fromAsync(queue.timers())).toMatchObject([{ key: "kept" }]);
  await delivery.accept();
});

it.each(["a separate", "an embedded"])(
  "with %s service, only the calls that the function awaits are refused",
  async (kind) => {
    const shop = await newShop();
    const cairn = kind === "an embedded" ? await embed(server.pool) : shop.cairn;
    const [db, queue] = [await shop.open({}, undefined, cairn), await cairn.queue(shop.name).declare()];

    for (const [name, shape] of Object.entries(AWAITED)) {
      await expect
        .soft(
          db.transaction(() => shape(() => queue.send(name))),
          name,
        )
        .rejects.toThrow(REFUSAL);
    }
    for (const [name, shape] of Object.entries(OTHERS)) {
      const warnings = watchWarnings();
      const work = () => openUntilCalled(shape, () => queue.send(name));
      await db.transaction(work);
      expect(warnings.codes(), name).toEqual([]);
      const failing = db.transaction(() => work().then(() => Promise.reject(new Error("out of stock"))));
      await expect(failing, name).rejects.toThrow("out of stock");
      await nextTurn();
      expect(warnings.codes(), name).toEqual([SURVIVED]);
    }
    const bodies = (await Array.fromAsync(queue.jobs())).map(({ body }) => body);
    expect(bodies).toEqual(Object.keys(OTHERS).flatMap((name) => [name, name]));
  },
);

it("the same holds in a handler's own transaction", async () => {
  const { cairn, name, queue, open, quick, bodiesOn } = await newShop();
  const [db, other, refused] = [await open(), await cairn.queue(`${name}-other`).declare(), [] as string[]];
  const names = Object.keys({ ...AWAITED, ...OTHERS });
  await queue.sendAll(names.map((body) => ({ body })));
  const handle = async ({ body }: Message): Promise<void> => {
    const [shape, send] = [String(body), () => other.send(body)];
    try {
      await (OTHERS[shape] ? openUntilCalled(OTHERS[shape], send) : AWAITED[shape]?.(send));
    } catch (error) {
      refused.push(REFUSAL.test(String(error)) ? shape : String(error));
    }
  };
  await using _ = db.consume(queue, handle, quick);

  await expect.poll(() => queue.stats()).toMatchObject({ settled: names.length });
  expect(refused.toSorted()).toEqual(Object.keys(AWAITED).toSorted());
  expect((await bodiesOn(other.name)).toSorted()).toEqual(Object.keys(OTHERS).toSorted());
});

it("a handler is refused where it has a transaction, and a long job only in its last step", async () => {
  const { cairn, name, queue, open, quick } = await newShop();
  const [db, other, seen] = [await open(), await cairn.queue(`${name}-other`).declare(), [] as string[]];
  const note = async (where: string): Promise<void> =>
    void seen.push(
      await other.send(1).then(
        () => `${where} sends`,
        () => `${where} is refused`,
      ),
    );
  const consumers = [
    () => db.consume(queue, () => note("db.consume"), quick),
    () => queue.consume(() => note("queue.consume"), quick),
    () => db.consumeLong(queue, () => note("a long job").then(() => () => note("its step")), quick),
  ];
  for (const [index, consume] of consumers.entries()) {
    await queue.send(1);
    await using _ = consume();
    await expect.poll(() => queue.stats()).toMatchObject({ settled: index + 1 });
  }
  expect(seen).toEqual(["db.consume is refused", "queue.consume sends", "a long job sends", "its step is refused"]);
});

it("after a refusal, so are the later calls of that Promise.all, but no others", async () => {
  const { queue, open, bodies } = await newShop();
  const [db, ended, calls] = [await open(), Promise.withResolvers<void>(), [] as Promise<unknown>[]];
  const sendAfter = async (wait: Promise<unknown>, body: string) => {
    await wait;
    await queue.send(body);
  };
  const failing = db.transaction(async (tx) => {
    calls.push(sendAfter(ended.promise, "not awaited"));
    const waits = [tx.query("select 1"), tx.query("select 2"), ended.promise];
    const finished = waits.map(() => Promise.withResolvers<void>());
    calls.push(...finished.map(({ promise }) => promise));
    await Promise.all(waits.map((wait, i) => sendAfter(wait, "awaited").finally(finished[i]?.resolve)));
  });
  await expect(failing).rejects.toThrow(REFUSAL);
  ended.resolve();
  await Promise.all(calls);
  expect(await bodies()).toEqual(["not awaited"]);
});

it("a member of a cohort is refused, too", async () => {
  const { cairn, queue, open, quick } = await newShop();
  const [db, sent] = [await open(), Promise.withResolvers<unknown>()];
  await cairn.transaction(async (tx) => tx.send(queue, "member", { cohort: await tx.beginCohort(queue, "final") }));
  await using _ = db.consume(
    queue,
    ({ cohort }) =>
      queue
        .send(1, { cohort })
        .catch(String)
        .then((end) => sent.resolve(end)),
    quick,
  );

  expect(String(await sent.promise)).toMatch(REFUSAL);
});

it.each([
  { stackTraceLimit: 0 },
  { prepareStackTrace: () => "hidden" },
  { prepareStackTrace: () => expect.unreachable() },
])("the program's settings for stacks don't matter, and stay: %o", async (settings) => {
  const { cairn, queue } = await newShop();
  const { stackTraceLimit, prepareStackTrace } = Error;
  Object.assign(Error, settings);
  try {
    const error = await cairn.transaction(() => awaitDeeply(20, () => queue.send(1))).catch(String);
    expect(error).toMatch(REFUSAL);
    expect({ stackTraceLimit: Error.stackTraceLimit, prepareStackTrace: Error.prepareStackTrace }).toMatchObject(
      settings,
    );
  } finally {
    Object.assign(Error, { stackTraceLimit, prepareStackTrace });
  }
});

it("a transaction that waits for a call doesn't count if another one has started it", async () => {
  const { cairn, queue, bodies } = await newShop();
  const [begun, sent] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let sending: Promise<unknown> | undefined;
  const starting = cairn.transaction(() => {
    sending = begun.promise.then(() => queue.send("shared"));
    return sent.promise;
  });
  await cairn.transaction(() => Promise.all([sending, nextTurn().then(begun.resolve)]));
  sent.resolve();
  await starting;
  expect(await bodies()).toEqual(["shared"]);
});

it("outsideTransaction allows only its own work, which stays after a rollback without a warning", async () => {
  const { queue, open, bodies } = await newShop();
  const [db, warnings] = [await open(), watchWarnings()];
  const failing = db.transaction(async (tx) => {
    await tx.send(queue, "rolled back");
    await outsideTransaction(() => queue.send("sent"));
    await outsideTransaction(() =>
      db.transaction(async (inner) => {
        expect(await queue.send("refused").catch(String)).toMatch(REFUSAL);
        await inner.send(queue, "committed");
      }),
    );
    await queue.send("refused");
  });
  await expect(failing).rejects.toThrow(REFUSAL);
  await expect.poll(bodies).toEqual(["sent", "committed"]);
  expect(warnings.codes()).toEqual([]);
});

it.each([
  { end: "commit", codes: [] },
  { end: "rollback", codes: [SURVIVED] },
  { end: "retry", codes: [SURVIVED] },
])("work that an attempt has started may begin a transaction after its $end", async ({ end, codes }) => {
  const { queue, open, bodies } = await newShop();
  const [db, ended, warnings] = [await open(), Promise.withResolvers<void>(), watchWarnings()];
  let later: Promise<unknown> | undefined;
  const work = (): void => {
    if (later !== undefined) return;
    later = ended.promise.then(() => db.transaction((tx) => tx.send(queue, "later")));
    if (end === "rollback") throw new Error("out of stock");
    if (end === "retry") throw Object.assign(new Error("could not serialize"), { code: "40001" });
  };
  const outcome = await db.transaction(work, { retries: 1 }).catch(String);
  expect(outcome).toBe(end === "rollback" ? "Error: out of stock" : undefined);
  ended.resolve();
  await later;
  await expect.poll(bodies).toEqual(["later"]);
  expect(warnings.codes()).toEqual(codes);
});

it("calls that go through keep their order and their arguments, and a stop waits for them", async () => {
  const { newCairn, name, queue, bodies } = await newShop();
  const cairn = await newCairn();
  const [own, body, calls] = [cairn.queue(name), { step: 1 }, [] as Promise<unknown>[]];
  await cairn.transaction(() => {
    calls.push(own.send(body), own.schedule("cancelled", body, { inSeconds: 60 }));
    body.step = 2;
    outsideTransaction(() => calls.push(own.send(body), own.cancelTimer("cancelled")));
    body.step = 3;
  });
  await Promise.all(calls);
  calls.push(own.sendOrJoin(body, { key: "a" }), own.schedule("kept", body, { inSeconds: 60 }));
  body.step = 4;
  await Promise.all([cairn.stop(), ...calls]);

  expect(await bodies()).toEqual([{ step: 1 }, { step: 2 }, { step: 3 }]);
  expect(await Array.fromAsync(queue.timers())).toMatchObject([{ key: "kept", message: { body: { step: 3 } } }]);
});

it("a consumer that a transaction has started may send while that is open, and so may its onError", async () => {
  const { cairn, name, queue, open, bodiesOn } = await newShop();
  const [db, other] = [await open(), await cairn.queue(`${name}-other`).declare()];
  await queue.send(1);
  await db.transaction(async () => {
    const fail = () => other.send("handler").then(() => Promise.reject(new Error("declined")));
    const onError = () => other.send("onError");
    await using _ = queue.consume(fail, { waitSeconds: 1, retryDelaySeconds: 3_600, onError });
    await expect.poll(() => bodiesOn(other.name)).toEqual(["handler", "onError"]);
  });
});

// tags: nightly-on-mariadb
/** `handlerTimeoutSeconds`, `retryDelaySeconds`, `RetryLater`, and the reason of a failure, in each kind of consumer. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { Controls } from "../../../client/src/consuming/controls.ts";
import { Failures, type Item } from "../../../client/src/consuming/failures.ts";
import { HandlerTimeoutError, type Message, RetryLater } from "../../../client/src/index.ts";
import { type Bench, databaseKinds, handlerKinds, hang, some, useBenches } from "../support/benches.ts";
import { withoutWaiting } from "../support/kinds.ts";
import { down, intercept } from "../support/shop.ts";
import { byDialect } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";
import { endOwnConnection, refuseCommits } from "../support/sql/statements.ts";

const { newBench, forEach } = useBenches();
const patiently = { timeout: 120_000 };

/** Returns the bodies of the releases and rollbacks that a bench's service has answered. */
function watchReturns() {
  const calls: { origin: string | undefined; verb: string; body: object }[] = [];
  intercept(({ origin, path, body, pass }) => {
    const [verb] = /release|rollback/.exec(path) ?? [];
    return verb !== undefined && pass().finally(() => calls.push({ origin, verb, body: JSON.parse(body || "{}") }));
  });
  return ({ service }: Bench, wanted = "release") =>
    calls.filter(({ origin, verb }) => origin === service.url && verb === wanted).map(({ body }) => body);
}

function drawAlways(random: number): void {
  const spy = vi.spyOn(Math, "random").mockReturnValue(random);
  onTestFinished(() => spy.mockRestore());
}

describe("handlerTimeoutSeconds", () => {
  it("aborts the signal, frees the slot, and counts as a failure", () =>
    forEach(some(databaseKinds, 0), {}, async (bench) => {
      const [hanging, signals] = [hang(), [] as AbortSignal[]];
      await bench.send(["hang"]);
      bench.start(
        ({ body, signal }, { write }) => {
          withoutWaiting(write);
          return body === "hang" && signals.push(signal) && hanging;
        },
        { handlerTimeoutSeconds: 0.2 },
      );
      await bench.expectEnd("", ["hang"]);
      await bench.send("a");
      await bench.expectEnd("a", ["hang"]);

      // On a busy machine, a slow probe may excuse a timeout.
      expect(signals[0]?.reason).toBeInstanceOf(HandlerTimeoutError);
      expect(bench.errors).toEqual(signals.map(() => expect.stringContaining("took more than 0.2 s")));
      expect(await bench.messagesOn("dead")).toMatchObject([
        { deadLetter: { reason: "max-deliveries", note: expect.stringMatching(/^HandlerTimeoutError: /) } },
      ]);
    }));

  it("leaves a slow commit to the commit record", async () => {
    const bench = await newBench("SQL: consume");
    await bench.shop.admin.query(
      byDialect({
        postgres: `create function slow() returns trigger language plpgsql as $$ begin perform pg_sleep(1); return null; end $$;
          create constraint trigger slow after insert on orders initially deferred for each row execute function slow()`,
        mysql: "create trigger slow after insert on cairn_transactions for each row do sleep(1)",
      }),
    );
    await bench.send("a");
    bench.start((_, { write }) => withoutWaiting(write), { handlerTimeoutSeconds: 0.05 });

    await bench.expectEnd("a");
    expect(bench.errors).toEqual([]);
  });
});

describe("retryDelaySeconds", () => {
  const failOnce = ({ deliveryCount }: Message, { write }: { write(): unknown }) =>
    deliveryCount === 1 ? Promise.reject(new Error("no milk")) : write();

  it("is a function of the message and the error", async () => {
    const returnsOf = watchReturns();
    await forEach(some(handlerKinds, 1), { maxDeliveries: 2 }, async (bench) => {
      const retryDelaySeconds = vi.fn((_: Message, __: unknown) => 899.5);
      await bench.send("a");
      bench.start(failOnce, { retryDelaySeconds });
      await expect.poll(() => returnsOf(bench), patiently).toMatchObject([{ delaySeconds: 900 }]);
      await bench.service.advanceTime(900);

      await bench.expectEnd("a");
      expect(retryDelaySeconds.mock.calls).toMatchObject([[{ body: "a", deliveryCount: 1 }, { message: "no milk" }]]);
    });
  });

  it("applies to a rollback, which has the reason, too", async () => {
    const returnsOf = watchReturns();
    await forEach(some(databaseKinds, 0), { maxDeliveries: 2 }, async (bench) => {
      if (bench.store === "SQL") await bench.shop.admin.query(refuseCommits());
      await bench.send("a");
      const check = { Key: { id: "none" }, ConditionExpression: "attribute_exists(id)" };
      bench.start((_, { outgoing }) => Object(outgoing).check?.(check), { retryDelaySeconds: 700 });

      await expect
        .poll(() => returnsOf(bench, "rollback"), patiently)
        .toEqual([{ delaySeconds: 700, reason: expect.stringMatching(/no commit|^TransactionCanceledException/) }]);
    });
  });

  it.for([
    [0, [1, 2, 4, 64, 3_600]],
    [0.5, [1, 2, 3, 56, 3_150]],
    [0.999, [1, 2, 3, 48, 2_700]],
  ] as const)("is used exactly, and only the default has jitter: %s", ([random, defaults]) => {
    drawAlways(random);
    const delaysOf = (controls: Controls<unknown>) =>
      [1, 2, 3, 7, 5_000].map((deliveryCount) => controls.delaySeconds({ deliveryCount } as Message, "no", () => {}));

    for (const retryDelaySeconds of [undefined, () => undefined]) {
      expect(delaysOf(new Controls({ retryDelaySeconds }))).toEqual(defaults);
    }
    for (const retryDelaySeconds of [100, () => 100]) {
      expect(delaysOf(new Controls({ retryDelaySeconds }))).toEqual(Array(5).fill(100));
    }
  });

  const mistake = [expect.stringContaining("retryDelaySeconds has failed")];
  it.each<[string, unknown, number, unknown[]]>([
    ["0", 0, 0, []],
    ["text from the environment", "30", 30, []],
    ["a result above the limit", () => 2 ** 40, 43_200, []],
    ["no result", () => {}, 1, []],
    ["a negative result", () => -1, 1, mistake],
    ["NaN", () => Number.NaN, 1, mistake],
    ["a promise", () => Promise.reject(new Error("late")), 1, mistake],
    ["a function that throws", () => JSON.parse(""), 1, mistake],
  ])("loses no message with %s", async (_, retryDelaySeconds, delaySeconds, errors) => {
    const returnsOf = watchReturns();
    const bench = await newBench("queue: consume", { maxDeliveries: 2 });
    await bench.send("a");
    bench.start(failOnce, { retryDelaySeconds } as never);
    await expect.poll(() => returnsOf(bench)).toMatchObject([{ delaySeconds }]);
    await bench.service.advanceTime(delaySeconds);

    await bench.expectEnd("a");
    expect(bench.errors).toEqual([...errors, "no milk"]);
  });
});

it("each kind of consumer refuses wrong controls at its start", () =>
  forEach(some(handlerKinds, 1), {}, async ({ start }) => {
    for (const value of [0, -1, Number.NaN, "5s", null, 2 ** 31]) {
      expect(() => start(() => {}, { handlerTimeoutSeconds: value as never })).toThrow("handlerTimeoutSeconds must be");
    }
    for (const value of [-1, Number.NaN, "", [1], 60_000]) {
      expect(() => start(() => {}, { retryDelaySeconds: value as never })).toThrow("retryDelaySeconds must be");
    }
  }));

describe("RetryLater", () => {
  it("uses up no delivery, is no error, and keeps the order of a group", async () => {
    const returnsOf = watchReturns();
    await forEach(some(handlerKinds, 0), {}, async (bench) => {
      const seen: string[] = [];
      await bench.queue.sendAll([..."ab"].map((body) => ({ body, group: "g" })));
      bench.start(async ({ body, deliveryCount }, { write }) => {
        await write();
        if (seen.push(body + deliveryCount) <= 2) throw new RetryLater(900);
      });
      for (const length of [1, 2]) {
        await expect.poll(() => returnsOf(bench), patiently).toHaveLength(length);
        expect(seen).toHaveLength(length);
        await bench.service.advanceTime(900);
      }

      await bench.expectEnd("ab");
      expect([seen, bench.errors]).toEqual([["a1", "a1", "a1", "b1"], []]);
    });
  });

  it("makes a whole batch wait, after which one message holds up no other", async () => {
    const returnsOf = watchReturns();
    const bench = await newBench("SQL: consumeBatch");
    await bench.send("abc");
    bench.start(({ body }, { write }) => (body === "b" ? Promise.reject(new RetryLater(900)) : write()));
    await expect.poll(() => returnsOf(bench)).toMatchObject([{ deliveryIds: { length: 3 }, delaySeconds: 900 }]);
    await bench.service.advanceTime(900);

    await expect.poll(bench.shop.items).toEqual(["a", "c"]);
    expect(await bench.messagesOn("dead")).toEqual([]);
  });

  it("doesn't count in a pushed function that can't reach Cairn", async () => {
    const bench = await newBench("SQL: handler", { retryForMs: 0 });
    intercept(({ path }) => path.endsWith("/release") && Promise.reject(new TypeError("fetch failed")));
    let runs = 0;
    await bench.send("a");
    bench.start((_, { write }) => (runs++ === 0 ? Promise.reject(new RetryLater(900)) : write()));

    await bench.expectEnd("a");
  });

  it("takes the nearest delay that the service takes, and refuses only an object", () => {
    expect([0, 1.5, "30", 43_200].map((given) => new RetryLater(given as number).seconds)).toEqual([0, 2, 30, 43_200]);
    const delaysOf = (...all: unknown[]) => all.map((given) => new RetryLater(given as number).seconds);
    expect(delaysOf(-1.5, "-3", 86_400, "86400", Number.POSITIVE_INFINITY)).toEqual([0, 0, 43_200, 43_200, 43_200]);
    expect(delaysOf(Number.NaN, undefined, null, "", "Wed, 21 Oct 2026 07:28:00 GMT")).toEqual(Array(5).fill(60));
    expect(() => delaysOf(new Date())).toThrow("the delay of RetryLater must be a number of seconds");
  });
});

describe("a message that causes the errors of an outage", () => {
  /** Skips the pauses between the tries. */
  const expectOneDelivery = async (bench: Bench, runs: () => number) => {
    const dead = () => bench.service.advanceTime(5).then(() => bench.messagesOn("dead"));
    await expect.poll(dead, patiently).toHaveLength(1);
    expect(runs()).toBe(8);
  };

  it("pays for each eighth lost connection", () =>
    forEach(["SQL: consume", "SQL: consumeBatch"], {}, async (bench) => {
      const work = vi.fn((_, { outgoing }) => outgoing.query(endOwnConnection));
      await bench.send("a");
      bench.start(work);
      await expectOneDelivery(bench, () => work.mock.calls.length);
    }));

  postgresOnly.it("pays for each eighth prepare that only it can't make", async () => {
    const bench = await newBench("DynamoDB: consume");
    const failed = async () =>
      Response.json({ code: "internal-error", detail: "a bug", retryable: false }, { status: 500 });
    intercept(({ path, body }) => path.endsWith("/prepare") && body !== "" && failed());
    const work = vi.fn();
    await bench.send("a");
    bench.start(work);

    await expectOneDelivery(bench, () => work.mock.calls.length);
  });

  it.for([
    [0, ["4", "8", "16", "30", "30"]],
    [0.999, ["3", "6", "12", "23", "23"]],
  ] as const)(
    "pays for each eighth outage that it causes, and runs alone then: jitter %s",
    async ([random, delays]) => {
      drawAlways(random);
      const health = { blame: () => "unknown" as const, probe: down };
      const failures = new Failures({}, { health, coordinator: undefined as never });
      const item = { leased: { form: { sequence: "1" } }, message: { deliveryCount: 1 } } as Item<unknown>;
      const fail = async (hasStarted: boolean) => {
        const isAlone = failures.mustRunAlone(item.leased);
        const failure = { items: [item], error: new Error("gone"), hasStarted };
        const { delaySeconds, countDelivery = true } = (await failures.judge(failure, () => {})).redelivery;
        return `${delaySeconds}${isAlone ? " alone" : ""}${countDelivery ? " counted" : ""}`;
      };
      const results = [];
      for (const hasStarted of [...Array(10).fill(false), ...Array(9).fill(true)]) results.push(await fail(hasStarted));

      expect(results).toEqual([...Array(10).fill("0"), "1", "2", ...delays, "1 alone counted", "1"]);
    },
  );
});

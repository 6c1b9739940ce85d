// tags: slow not-on-postgres-store
/** Targets that can't take more. All times are simulated, and one counted delivery is enough to dead-letter a message. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { CrashingMessages } from "../../../shared/broker/push/crashes.ts";
import type { PushOutcome } from "../../../shared/domain/push.ts";
import { UnusableTarget } from "../../../shared/edge/push/unusable.ts";
import { failing, idsOf, messagesOf, type Pushed, pushing } from "./simulated.ts";
import { delivered } from "./support.ts";

describe("a function", () => {
  test.each([
    ["is throttled", () => Promise.reject(new UnusableTarget("throttled"))],
    [
      "reports them as untried",
      (records: readonly Pushed[]) => sleep(1_500, failing(records, { untried: idsOf(records) })),
    ],
    [
      "reports them as blocked",
      (records: readonly Pushed[]) => sleep(1_500, failing(records, { blocked: idsOf(records) })),
    ],
  ])("gets fewer calls while it %s, loses no delivery, and gets all its calls again later", async (_, overloaded) => {
    let [room, running, most, refused, taken] = [3, 0, 0, 0, 0];
    const invoke = async (records: readonly Pushed[]) => {
      most = Math.max(most, ++running);
      try {
        if (running > room) return await overloaded(records).finally(() => refused++);
        await sleep(200);
        taken += records.length;
        return failing([]);
      } finally {
        running--;
      }
    };
    await pushing({ invoke }, { concurrency: 8, batchSize: 1 }, async ({ send, until, bodiesOn }) => {
      await send(messagesOf(500));
      await until(() => taken >= 150, 60);
      expect(refused).toBeLessThan(25);

      [room, most] = [100, 0];
      await until(() => taken === 500);
      expect([most, await bodiesOn("failed")]).toEqual([8, []]);
    });
  });

  test("that is always blocked by one message uses up its deliveries, and the others don't wait for it", async () => {
    const warned: boolean[] = [];
    let taken = 0;
    const invoke = async (records: readonly Pushed[]) => {
      const at = records.findIndex(({ body }) => body === "guilty");
      taken += at < 0 ? records.length : at;
      if (at < 0) return failing([]);
      const rest = records.slice(at);
      warned.push(Boolean(rest[0]?.cairn.countsIfBlocked));
      return failing(rest, { blocked: idsOf(rest.slice(0, 1)), untried: idsOf(rest.slice(1)) });
    };
    await pushing({ invoke }, {}, async ({ send, until, bodiesOn }) => {
      await send([{ body: "guilty" }, ...messagesOf(30)]);
      await until(() => taken === 30, 2);
      await sleep(70_000);
      await send(messagesOf(1));
      await until(() => taken === 31, 2);
      await until(async () => (await bodiesOn("failed")).length > 0);

      expect(await bodiesOn("failed")).toEqual(["guilty"]);
      expect(warned).toEqual([...Array(7).fill(false), true]);
    });
  });

  test.each([
    ["blocked", 30, true],
    ["blocked", 600, true],
    ["untried", 30, undefined],
  ])("learns whether a message that was %s after %i s has run before", async (excuse, timeoutSeconds, returned) => {
    const seen: unknown[] = [];
    const invoke = async (records: readonly Pushed[]) =>
      seen.push(records[0]?.cairn.returned) > 1
        ? failing([])
        : sleep(timeoutSeconds * 1_000, failing(records, { [excuse]: idsOf(records) }));
    await pushing({ invoke }, { timeoutSeconds }, async ({ send, until }) => {
      await send(messagesOf(1));
      await until(() => seen.length === 2, 900);

      expect(seen).toEqual([undefined, returned]);
    });
  });

  test("whose outage lasts uses up no delivery, and gets few calls", async () => {
    let calls = 0;
    const invoke = async (records: readonly Pushed[]) => failing(records, { untried: idsOf(records), calls: calls++ });
    await pushing({ invoke }, {}, async ({ send, bodiesOn }) => {
      await send(messagesOf(1));
      await sleep(130_000);

      expect([calls, await bodiesOn("orders")]).toEqual([12, ["0"]]);
    });
  });

  test.each([undefined, null, "blocked", { blocked: true, untried: { length: 1 } }, { blocked: ["other"] }])(
    "whose marks are %j has failed as any other",
    async (cairn) => {
      const invoke = async (records: readonly Pushed[]) => failing(records, cairn as object);
      await pushing({ invoke }, {}, async ({ send, aws, bodiesOn }) => {
        await send(messagesOf(1));
        await aws.asleep();

        expect(await bodiesOn("failed")).toEqual(["0"]);
      });
    },
  );
});

describe("a webhook", () => {
  const answer = (status: number, after?: string) =>
    new Response(null, { status, headers: after === undefined ? {} : { "retry-after": after } });

  test.each([
    ["20", 20],
    [undefined, 1],
    ["soon", 1],
  ])(
    "that answers 429 with Retry-After %s gets no message for %i s, also if a slower call succeeds",
    async (after, seconds) => {
      const times: number[] = [];
      const post = () => (times.push(Date.now()) === 1 ? sleep(10, answer(429, after)) : sleep(100, answer(200)));
      await pushing({ post }, { concurrency: 2 }, async ({ send, aws, bodiesOn }) => {
        await send(messagesOf(5));
        await aws.asleep();

        const [first = 0, , third = 0] = times;
        expect(third - first).toBeGreaterThan(seconds * 1_000);
        expect(third - first).toBeLessThan(seconds * 1_000 + 2_000);
        expect([times.length, await bodiesOn("failed")]).toEqual([6, []]);
      });
    },
  );

  test("that takes ten calls a second gets a burst of 100 in time", async () => {
    let [sinceMs, used, taken] = [0, 0, 0];
    const post = async () => {
      if (Date.now() >= sinceMs + 1_000) [sinceMs, used] = [Date.now(), 0];
      if (++used > 10) return answer(429, "1");
      taken++;
      return sleep(10, answer(200));
    };
    await pushing({ post }, {}, async ({ send, until, bodiesOn }) => {
      await send(messagesOf(100));
      await until(() => taken === 100, 25);

      expect(await bodiesOn("failed")).toEqual([]);
    });
  });

  test("that has asked for an hour's pause does not hold up the target that replaces it", async () => {
    const bodies: string[] = [];
    const post = async (body: string) => (bodies.push(body) === 1 ? answer(429, "3600") : answer(200));
    await pushing({ post }, { concurrency: 1 }, async ({ send, until, call }) => {
      await send(messagesOf(2));
      await sleep(5_000);
      expect(bodies).toEqual(["0"]);

      await call("PATCH", "/queues/orders", { push: { target: { url: "https://other.test/in", secret: "shop" } } });
      await until(() => bodies.includes("1"), 35);
    });
  });

  test.each([
    [422, true],
    [400, true],
    [503, false],
    [401, false],
  ])("that answers %i to 30 messages gets the next one at once: %s", async (status, isAtOnce) => {
    let hasGood = false;
    const post = async (body: string) => {
      hasGood ||= body === "good";
      return answer(body === "good" ? 200 : status);
    };
    await pushing({ post }, {}, async ({ send, bodiesOn }) => {
      await send([...messagesOf(30), { body: "good" }]);
      await sleep(2_000);

      expect([hasGood, (await bodiesOn("failed")).length === 30]).toEqual([isAtOnce, isAtOnce]);
    });
  });
});

test.each([
  [{ group: "g" }, 45],
  [{}, 1],
])("a message with %j whose call may still run is repeated after %i s", async (fields, seconds) => {
  const times: number[] = [];
  const invoke = async () =>
    times.push(Date.now()) === 1 ? ({ kind: "blocked", mayRunSeconds: 45 } as const) : failing([]);
  await pushing({ invoke }, {}, async ({ send, aws }) => {
    await send([{ body: "a", ...fields }]);
    await aws.asleep();

    const [first = 0, second = 0] = times;
    expect(second - first).toBeGreaterThanOrEqual(seconds * 1_000);
    expect(second - first).toBeLessThan(seconds * 1_000 + 2_000);
  });
});

describe("a route behind a proxy", () => {
  const has = (records: readonly Pushed[], body: string): boolean => records.some((record) => record.body === body);

  test.each([
    { batchSize: 1, hasOthers: true, runs: 4 },
    { batchSize: 10, hasOthers: true, runs: 4 },
    { batchSize: 1, hasOthers: false, runs: 24 },
  ])("that a job with three attempts crashes: %j", async ({ batchSize, hasOthers, runs }) => {
    let crashes = 0;
    const route = async (records: readonly Pushed[]): Promise<number> => {
      if (!has(records, "guilty")) return 200;
      crashes++;
      return 502;
    };
    await pushing({ route }, { maxDeliveries: 3, batchSize }, async ({ send, until, bodiesOn }) => {
      await send([{ body: "guilty" }, ...messagesOf(hasOthers ? 3 : 0, "beside it ")]);
      await until(async () => {
        await (hasOthers ? send(messagesOf(1)) : sleep(10_000));
        return (await bodiesOn("failed")).length > 0;
      });
      await sleep(10_000);

      expect([crashes, await bodiesOn("failed")]).toEqual([runs, ["guilty"]]);
    });
  });

  test("loses no attempt in an outage, even if a call from before it succeeds during it", async () => {
    let isDown = false;
    const taken: string[] = [];
    const route = async (records: readonly Pushed[]): Promise<number> => {
      if (isDown) return 502;
      if (has(records, "draining")) await sleep(2_500);
      taken.push(...records.map(({ body }) => body));
      return 200;
    };
    await pushing({ route }, { batchSize: 1 }, async ({ send, until, bodiesOn }) => {
      await send([{ body: "draining" }]);
      await sleep(500);
      isDown = true;
      await send(messagesOf(1));
      await sleep(30_000);
      isDown = false;
      await until(async () => taken.length + (await bodiesOn("failed")).length === 2);

      expect(taken).toEqual(["draining", "0"]);
    });
  });

  test("that goes down again blames only the first calls of the jobs that wait from its last outage", () => {
    const crashing = new CrashingMessages();
    const call = (job: number, outcome: PushOutcome): unknown =>
      crashing.watchCall([delivered(job)])([outcome])[0]?.kind;
    const outage = (): unknown[] =>
      Array.from({ length: 20 }, (_, job) => call(job, { kind: "blocked", mayBeCrash: true }));

    expect(outage()).toEqual(Array(20).fill("blocked"));
    call(20, { kind: "accepted" });
    expect(outage()).toEqual([...Array(4).fill("failed"), ...Array(16).fill("blocked")]);
    expect(outage()).toEqual(Array(20).fill("blocked"));
  });

  test("loses no attempt if the last 502 of an outage arrives after the first success", async () => {
    const taken: string[] = [];
    let calls = 0;
    const route = async (records: readonly Pushed[]): Promise<number> => {
      if (has(records, "early") && ++calls <= 2) return sleep(calls === 1 ? 0 : 10_000, 502);
      taken.push(...records.map(({ body }) => body));
      return 200;
    };
    await pushing({ route }, { batchSize: 1 }, async ({ send, until, bodiesOn }) => {
      await send([{ body: "early" }]);
      await until(() => calls === 2);
      await send(messagesOf(1));
      await until(async () => taken.length + (await bodiesOn("failed")).length === 2);

      expect(taken).toEqual(["0", "early"]);
    });
  });
});

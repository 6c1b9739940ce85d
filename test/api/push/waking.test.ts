// tags: slow not-on-postgres-store
import { describe, expect, onTestFinished, test } from "vitest";
import type { PushOutcome } from "../../../shared/domain/push.ts";
import { Unavailable } from "../../../shared/domain/refusal.ts";
import { Deployment, type Step } from "./deployment.ts";

const push = { target: { function: "ship" }, concurrency: 2, batchSize: 2 };

/** The letter is the group. */
const bodies = ["a1", "b1", "a2", "c1", "b2", "a3"];
const grouped = bodies.map((body) => ({ body, group: body[0] }));

async function deploy(answer: () => Promise<PushOutcome> = async () => ({ kind: "accepted" })) {
  const arrived: string[] = [];
  const aws = new Deployment(async (_push, messages) => {
    arrived.push(...messages.map(({ message }) => Buffer.from(message.body).toString()));
    return Array(messages.length).fill(await answer());
  });
  onTestFinished(() => aws.close());
  const fetch = await aws.openApi();
  const call = async (method: string, path: string, body?: object) => {
    const response = await fetch(path, { method, ...(body && { body: JSON.stringify(body) }) });
    const text = await response.text();
    expect(response.status, text).toBeLessThan(300);
    return { ...JSON.parse(text || "{}"), capacity: response.headers.get("consumed-capacity") };
  };
  await call("PUT", "/queues/orders", { push });
  await aws.asleep();
  aws.bells.length = 0;
  const send = (...messages: readonly object[]) => call("POST", "/queues/orders/messages", { messages });
  const withoutBells = async <T>(work: () => Promise<T>): Promise<T> => {
    const { onBell } = aws;
    aws.onBell = () => {};
    return work().finally(() => Object.assign(aws, { onBell }));
  };
  const nextMinute = async () => {
    aws.aheadMs += 61_000;
    await aws.tick();
    await aws.asleep();
  };
  /** A message may be repeated, but not after the next one of its group. */
  const expectAllInOrder = async () => {
    expect(new Set(arrived)).toEqual(new Set(bodies));
    for (const own of Map.groupBy(arrived, ([group]) => group).values()) expect(own).toEqual(own.toSorted());
    expect((await call("GET", "/queues/orders")).stats).toMatchObject({ available: "0", leased: "0" });
  };
  return { aws, arrived, call, send, withoutBells, nextMinute, expectAllInOrder };
}

/** Runs the scene for step 0, 1, … until it no longer reaches that step. Returns how many there are. */
async function atEachStep(scene: (at: number) => Promise<boolean>): Promise<number> {
  let at = 0;
  while (await scene(at)) at++;
  return at;
}

describe("every message arrives, and groups stay in order,", () => {
  test("if the dispatcher is killed at any step", async () => {
    let repeated = 0;
    const steps = await atEachStep(async (at) => {
      const { aws, arrived, send, withoutBells, nextMinute, expectAllInOrder } = await deploy();
      await withoutBells(() => send(...grouped));
      const killed = Promise.withResolvers<true>();
      let count = 0;
      const step: Step = (call) => (count++ < at ? call() : new Promise(() => killed.resolve(true)));
      const isKilled = await Promise.race([aws.dispatch("orders", step), killed.promise]);
      await nextMinute();

      await expectAllInOrder();
      repeated += arrived.length - bodies.length;
      return isKilled === true;
    });

    expect(steps).toBeGreaterThan(40);
    expect(repeated).toBeGreaterThan(0);
  });

  test("if the answer of any step is lost", async () => {
    const steps = await atEachStep(async (at) => {
      const { aws, send, withoutBells, nextMinute, expectAllInOrder } = await deploy();
      await withoutBells(() => send(...grouped));
      let count = 0;
      const step: Step = async (call) => {
        const result = await call();
        if (count++ !== at) return result;
        // Otherwise the dispatcher would wait for the end of a lease.
        aws.aheadMs += 61_000;
        throw new Unavailable("the answer was lost");
      };
      await aws.dispatch("orders", step).catch((error) => expect(error).toBeInstanceOf(Unavailable));
      await nextMinute();

      await expectAllInOrder();
      return count > at;
    });

    expect(steps).toBeGreaterThan(40);
  });

  test("if every bell is lost, or fails", async () => {
    const { aws, arrived, send, withoutBells, nextMinute, expectAllInOrder } = await deploy();
    await withoutBells(async () => {
      await send(...grouped.slice(0, 3));
      aws.onBell = () => {
        throw new Error("throttled");
      };
      aws.aheadMs += 31_000;
      await send(...grouped.slice(3));
    });
    expect([aws.bells.length, arrived.length]).toEqual([2, 0]);
    await nextMinute();

    await expectAllInOrder();
  });

  test("if every bell rings three times; and no more calls run than allowed", async () => {
    let [running, most] = [0, 0];
    const { aws, arrived, call, send, expectAllInOrder } = await deploy(async () => {
      most = Math.max(most, ++running);
      await new Promise((resolve) => setTimeout(resolve, 10));
      running--;
      return { kind: "accepted" };
    });
    aws.onBell = (queue) => {
      for (let i = 0; i < 3; i++) aws.invoke(queue);
    };
    await call("PATCH", "/queues/orders", { push: { concurrency: 1, batchSize: 1 } });
    for (const message of grouped) await send(message);
    await aws.asleep();

    await expectAllInOrder();
    expect([arrived.length, most]).toEqual([bodies.length, 1]);
  });

  test("if the work takes longer than one invocation may", async () => {
    const { aws, arrived, send, expectAllInOrder } = await deploy(async () => {
      aws.aheadMs += 12_000;
      return { kind: "accepted" };
    });
    aws.timeoutMs = 80_000;
    await send(...grouped);
    await aws.asleep();

    await expectAllInOrder();
    expect(arrived).toHaveLength(bodies.length);
    expect(aws.bells.length).toBeGreaterThan(1);
  });
});

describe("without a tick, a message arrives", () => {
  test("that is sent at any step of a dispatcher that falls asleep", async () => {
    const steps = await atEachStep(async (at) => {
      const { aws, arrived, send } = await deploy();
      let count = 0;
      await aws.dispatch("orders", async (call) => {
        const result = await call();
        if (count++ === at) await send({ body: "late" });
        return result;
      });
      await aws.asleep();

      expect(arrived).toEqual(count > at ? ["late"] : []);
      return count > at;
    });

    expect(steps).toBeGreaterThan(5);
  });

  test("after a short delay, a commit, and a redrive", async () => {
    const { aws, arrived, call, send } = await deploy();
    await call("PUT", "/queues/other", {});
    await call("POST", "/queues/other/messages", { messages: [{ body: "redriven" }] });
    await call("POST", "/dtx/1.01.01/prepare", { enqueue: [{ queue: "orders", messages: [{ body: "committed" }] }] });
    for (const [body, cause] of Object.entries({
      delayed: () => send({ body: "delayed", delaySeconds: 1 }),
      committed: () => call("POST", "/dtx/1.01.01/commit", {}),
      redriven: () => call("POST", "/queues/other/redrive", { to: "orders" }),
    })) {
      await cause();
      await aws.asleep();
      expect(arrived.splice(0)).toEqual([body]);
    }
  });

  test.each([
    ["commit", ["a2"]],
    ["rollback", ["a1", "a2"]],
  ])("after the %s of a branch that held up its group", async (verb, expected) => {
    const { aws, arrived, call, send, withoutBells } = await deploy();
    await withoutBells(() => send({ body: "a1", group: "a" }, { body: "a2", group: "a" }));
    const { deliveries } = await call("POST", "/queues/orders/deliveries", {});
    await call("POST", "/dtx/1.01.01/prepare", { accept: [deliveries[0].deliveryId] });
    await aws.dispatch("orders");
    expect(arrived).toEqual([]);

    await call("POST", `/dtx/1.01.01/${verb}`, {});
    await aws.asleep();
    expect(arrived).toEqual(expected);
  });
});

test("no dispatcher runs for an empty queue, or for messages that are due in an hour", async () => {
  const { aws, arrived, send, nextMinute } = await deploy();
  await nextMinute();
  expect(aws.bells).toEqual([]);

  await send(...Array.from({ length: 40 }, (_, i) => ({ body: "later", group: `g${i}`, delaySeconds: 3_600 })));
  await send({ body: "behind", group: "g1" });
  await aws.asleep();
  aws.bells.length = 0;
  await nextMinute();
  expect([...aws.bells, ...arrived]).toEqual([]);

  aws.aheadMs += 3_600_000;
  await nextMinute();
  expect(arrived).toHaveLength(41);
});

test("a send pays nothing for push without a subscription, and one read while the dispatcher is awake", async () => {
  const { aws, call, withoutBells } = await deploy();
  await call("PUT", "/queues/pulled", {});
  const secondSend = async (queue: string) => {
    const send = () => call("POST", `/queues/${queue}/messages`, { messages: [{ body: "a" }] });
    return (await send().then(send)).capacity;
  };

  expect(await secondSend("pulled")).toBe("wru=3, rru=0");
  expect(await withoutBells(() => secondSend("orders"))).toBe("wru=3, rru=1");
  expect(aws.bells).toEqual(["orders"]);
});

test("calls that are refused use up no deliveries", async () => {
  const { aws, arrived, call, send } = await deploy(async () => ({
    kind: arrived.length < 4 ? "refused" : "accepted",
  }));
  await call("PATCH", "/queues/orders", { maxDeliveries: 1 });
  await send({ body: "a" });
  await aws.asleep();

  expect(arrived).toEqual([..."aaaa"]);
});

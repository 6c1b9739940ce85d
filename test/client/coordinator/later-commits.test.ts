/** The next job of a pushed event starts when the database has committed. Cairn's commits follow together. */

import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished } from "vitest";
import { inFlow, QUEUE, type Stage } from "../../../bench/flows/flow.ts";
import type { DynamoTransaction, PushHandler } from "../../../client/src/dynamodb.ts";
import { Cairn, type Outgoing, outsideTransaction } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { answer, eventOf, lateAnswer } from "../support/events.ts";
import { useInlineService } from "../support/inline-service.ts";
import { aMinuteLater, insert, intercept, never, useShops } from "../support/shop.ts";

describe("in simulated time", () => {
  /** A function with an event of these jobs. `steps` has the start of each job, and the end of each call that commits. */
  const functionOf = async (stage: Stage, jobs: string, work: (job: string, tx: DynamoTransaction) => unknown) => {
    const cairn = stage.openCairn();
    const receipts = cairn.queue<string>("receipts");
    await receipts.declare();
    await cairn.queue(QUEUE).sendAll([...jobs].map((body) => ({ body })));
    const call = (method: string, path: string, body?: object) => cairn.connection.call(method, path, { body });
    const event = await eventOf({ call, name: QUEUE });
    const steps: string[] = [];
    const network = { commitMs: 0 };
    const { fetch } = globalThis;
    globalThis.fetch = async (url, request) => {
      const count = String(url).endsWith("/commit") ? 1 : JSON.parse(String(request?.body ?? "{}")).commit?.length;
      if (!count) return fetch(url, request);
      await sleep(network.commitMs);
      return fetch(url, request).finally(() => steps.push(`commit ${count}`));
    };
    const db = await stage.openDb({ isLambda: true, recoverEverySeconds: 0 });
    const handler = db.handler<string>(({ body }, tx) => {
      steps.push(body);
      return work(body, tx);
    });
    const invoke = (timeoutMs = 30_000) => {
      const endMs = Date.now() + timeoutMs;
      return handler(event, { getRemainingTimeInMillis: () => endMs - Date.now() });
    };
    const received = async () => (await eventOf({ call, name: "receipts" })).Records.map(({ messageId }) => messageId);
    return { steps, network, invoke, receipts, received, stats: () => cairn.queue(QUEUE).stats() };
  };

  it("starts each job before Cairn has committed the last, and returns when one call has committed them all", () =>
    inFlow(async (stage) => {
      const { steps, invoke, received, stats } = await functionOf(stage, "abc", (job, tx) => tx.send("receipts", job));

      expect(await invoke()).toEqual(answer(""));

      expect(steps).toEqual(["a", "b", "c", "commit 3"]);
      expect((await received()).sort()).toEqual(["a", "b", "c"]);
      expect(await stats()).toMatchObject({ available: 0, leased: 0, held: 0 });
    }));

  it("doesn't make the only job of an event wait for others", () =>
    inFlow(async (stage) => {
      const { invoke } = await functionOf(stage, "a", () => {});
      const startMs = Date.now();
      await invoke();

      expect(Date.now() - startMs).toBeLessThan(100);
    }));

  it("lets a long job hold no commit for more than 100 ms, even after an earlier call", () =>
    inFlow(async (stage) => {
      const seen: string[] = [];
      const { invoke, received } = await functionOf(stage, "abc", async (job, tx) => {
        await sleep(170);
        seen.push((await received()).join());
        await tx.send("receipts", job);
      });
      await invoke();

      expect(seen).toEqual(["", "a", "b"]);
    }));

  it.each([
    ["is still held", 0],
    ["is on its way", 250],
  ])("waits at its timeout for a commit that %s, and doesn't report that job", (_, commitMs) =>
    inFlow(async (stage) => {
      // The handlers are aborted after 2,400 ms.
      const work = (job: string) => (job === "a" ? sleep(2_330 - commitMs / 2) : never());
      const { steps, network, invoke } = await functionOf(stage, "ab", work);
      network.commitMs = commitMs;

      expect(await invoke(3_000)).toEqual(answer("b"));
      expect(steps).toEqual(["a", "b", "commit 1"]);
    }),
  );

  it.each([
    [30_000, 5_200],
    [3_000, 2_750],
  ])(
    "with a timeout of %i ms, leaves silent commits to a recovery, and reports no committed job",
    (timeoutMs, mostMs) =>
      inFlow(async (stage) => {
        const { network, invoke } = await functionOf(stage, "ab", () => {});
        network.commitMs = 60_000;
        const startMs = Date.now();

        expect(await invoke(timeoutMs)).toEqual(answer(""));
        expect(Date.now() - startMs).toBeLessThan(mostMs);
      }),
  );

  it("blames only the job that hangs", () =>
    inFlow(async (stage) => {
      const { invoke, stats } = await functionOf(stage, "ab", (job) => job === "b" && never());

      expect(await invoke(3_000)).toEqual(lateAnswer("b", "b"));
      expect(await stats()).toMatchObject({ held: 0 });
    }));

  it("lets no job overtake an earlier one in a group, even by a send outside its transaction", () =>
    inFlow(async (stage) => {
      const { invoke, receipts } = await functionOf(stage, "abcd", (job, tx): unknown =>
        job === "c"
          ? outsideTransaction(() => receipts.send(job, { group: "g" }))
          : tx.send(receipts, job, { group: "g" }),
      );
      await invoke();

      const order: string[] = [];
      const consumer = receipts.consume(({ body }) => order.push(body));
      await sleep(1_000);
      await consumer.stop();
      expect(order).toEqual([..."abcd"]);
    }));

  it.each<[string, (tx: Outgoing) => unknown]>([
    ["a key", (tx) => tx.send("receipts", 1, { key: "k" })],
    ["a deduplication id", (tx) => tx.send("receipts", 1, { deduplicationId: "d" })],
    ["a timer", (tx) => tx.schedule("receipts", "t", 1, { inSeconds: 60 })],
  ])("lets the next job wait for the commit of %s", (_, change) =>
    inFlow(async (stage) => {
      const { steps, invoke } = await functionOf(stage, "ab", (_job, tx) => change(tx));

      expect(await invoke()).toEqual(answer(""));
      expect(steps).toEqual(["a", "commit 1", "b", "commit 1"]);
    }),
  );
});

describe("on PostgreSQL", () => {
  const newShop = useShops(useInlineService());

  it("rolls a branch back before the next job starts", async () => {
    const shop = await newShop();
    await shop.admin.query(`
      create function refuse() returns trigger language plpgsql as $$ begin raise 'no'; end $$;
      create constraint trigger refuse after insert on orders initially deferred for each row when (new.item = 'a') execute function refuse()`);
    await shop.queue.sendAll([..."ab"].map((body) => ({ body })));
    const steps: string[] = [];
    const handler = (await shop.open({ serverless: true })).handler<string>(({ body }, tx) => {
      steps.push(body);
      return tx.query(insert, [body]);
    });
    intercept(({ path, pass }) => path.endsWith("/rollback") && pass().finally(() => steps.push("rollback")));

    expect(await handler(await eventOf(shop))).toEqual(answer("a"));
    expect(steps).toEqual(["a", "rollback", "b"]);
  });

  it("lets a recovery finish a committed job, without a failed attempt, if the next one kills the function", async () => {
    const crash = Promise.withResolvers<never>();
    const thaw = Promise.withResolvers<void>();
    let handle: PushHandler = never;
    const work = (...given: Parameters<PushHandler>) => Promise.race([crash.promise, handle(...given)]);
    const service = await startCairn({ push: { work }, history: "all", log: () => {} });
    onTestFinished(() => service.stop());
    const shop = await newShop();
    const open = () => shop.open({ serverless: true }, undefined, new Cairn({ url: service.url }));
    const cairn = new Cairn({ url: service.url });
    const [queue, receipts] = [cairn.queue("work"), cairn.queue("receipts")];
    await Promise.all([queue.declare(), receipts.declare()]);
    handle = (await open()).handler<string>(async ({ body }, tx) => {
      if (body === "b") {
        crash.reject(new Error("the function has run out of memory"));
        return thaw.promise;
      }
      await tx.query(insert, [body]);
      await tx.send(receipts, body);
    });
    onTestFinished(() => thaw.reject(new Error("the test has ended")));
    // No commit leaves the dead function, however late it has died.
    intercept(({ path }) => path.endsWith("/commit") && never());
    const runs = async () =>
      (await Array.fromAsync(queue.runs())).map(({ messageId, outcome }) => `${messageId} ${outcome}`);
    await queue.sendAll([..."ab"].map((body) => ({ body, messageId: body })));
    await expect.poll(runs).toContain("b failed");
    expect([await shop.items(), await receipts.stats()]).toMatchObject([["a"], { available: 0 }]);

    intercept(aMinuteLater);
    await (await open()).recover();

    await expect.poll(async () => (await runs()).filter((run) => run.startsWith("a"))).toEqual(["a done"]);
    expect([await shop.items(), await receipts.stats()]).toMatchObject([["a"], { available: 1 }]);
  });
});

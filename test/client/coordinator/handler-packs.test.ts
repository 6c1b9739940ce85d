/** The concurrent transactions of a pushed event share a pack. Lambda freezes the process when the handler returns, so all must have ended. */
import { createHook } from "node:async_hooks";
import { expect, it, onTestFinished, vi } from "vitest";
import { isPack, isPart, meetingOf, PARTS } from "../support/crowd.ts";
import { answer, eventOf } from "../support/events.ts";
import { useInlineService } from "../support/inline-service.ts";
import { down, insert, intercept, useShops } from "../support/shop.ts";
import { driver } from "../support/sql/database.ts";

const newShop = useShops(useInlineService());

type Fault = (call: string, pass: () => Promise<Response>) => Promise<Response> | false;

const throttled = async () => new Response('{"message":"Service Unavailable"}', { status: 503 });

/** Returns a function that lists where the client has set timers that are still waiting. Each attempt of a call has one. */
const watchTimers = (): (() => readonly string[]) => {
  const timers = new Map<{ readonly _destroyed?: boolean }, string>();
  const hook = createHook({
    init: (_, type, __, timer) => {
      if (type !== "Timeout") return;
      const setter = new Error().stack?.split("\n").find((line) => /\/(client\/src|shared|node_modules)\//.test(line));
      // The last tick of the watchdog finds nothing to watch, whenever it comes.
      if (setter?.includes("/client/src/") && !setter.includes("Watchdog")) timers.set(timer, setter);
    },
  }).enable();
  onTestFinished(() => void hook.disable());
  return () => {
    expect(timers.size).toBeGreaterThan(0);
    return [...timers].flatMap(([{ _destroyed }, setter]) => (_destroyed ? [] : setter));
  };
};

/** A function whose handlers return in the same turn. "a" sends nothing, "b" sends two messages, and the others send one. */
const stage = async (fault: Fault = () => false, bodies = PARTS) => {
  vi.stubEnv("AWS_LAMBDA_FUNCTION_NAME", "shop");
  onTestFinished(() => void vi.unstubAllEnvs());
  const [shop, receipts] = [await newShop(), await newShop()];
  await shop.queue.sendAll(bodies.map((body) => ({ body })));
  const pool = shop.newPool();
  const [meet, meetAfterCommit] = [meetingOf(bodies.length), meetingOf(bodies.length)];
  const hooks = { commit: (run: () => Promise<unknown>) => run(), work: (_: string): unknown => undefined };
  driver.around(pool, (text, run) => (/\bcommit$/.test(text) ? (hooks.commit(run) as never) : run()));
  const db = await shop.open({}, pool);
  const handler = db.handler<string>(
    async ({ body }, tx) => {
      await tx.query(insert, [body]);
      for (const sent of { a: [], b: ["b1", "b2"] }[body] ?? [body]) await tx.send(receipts.queue, sent);
      await meet();
      await hooks.work(body);
    },
    { concurrency: 10 },
  );
  const event = await eventOf(shop);
  const calls: string[] = [];
  intercept(({ path, pass }) => {
    const [, route, xid = "", verb] = path.split("/");
    if (route !== "dtx") return false;
    const call = xid === "" ? "shared" : `${verb} ${isPack(xid) ? "pack" : isPart(xid) ? "part" : "branch"}`;
    calls.push(call);
    return fault(call, pass);
  });
  return {
    ...{ ...shop, hooks, calls },
    commitTogether() {
      hooks.commit = (run) => run().finally(meetAfterCommit);
    },
    async invoke(getRemainingTimeInMillis = () => 900_000) {
      const waitingTimers = watchTimers();
      const result = await handler(event, { getRemainingTimeInMillis });
      expect(waitingTimers()).toEqual([]);
      return result;
    },
    async expectCommitted(rows: string, sent: readonly string[]) {
      expect([(await shop.items()).sort(), (await receipts.bodies()).sort()]).toEqual([[...rows], sent]);
      expect(await shop.queue.stats()).toMatchObject({ held: 0 });
    },
  };
};

it("prepares and commits an event in two calls", async () => {
  const shop = await stage();
  shop.commitTogether();

  expect(await shop.invoke()).toEqual(answer(""));

  expect([shop.calls, shop.errors]).toEqual([["prepare pack", "commit pack"], []]);
  await shop.expectCommitted("abcd", ["b1", "b2", "c", "d"]);
  await shop.expectEmpty();
});

it("packs even two messages", async () => {
  const shop = await stage(undefined, ["a", "b"]);
  shop.commitTogether();

  expect(await shop.invoke()).toEqual(answer(""));

  expect(shop.calls).toEqual(["prepare pack", "commit pack"]);
  await shop.expectCommitted("ab", ["b1", "b2"]);
});

it("packs the others if one handler throws", async () => {
  const shop = await stage();
  shop.hooks.work = (body) => body === "b" && Promise.reject(new Error("wrong"));

  expect(await shop.invoke()).toEqual(answer("b"));

  expect(shop.calls[0]).toBe("prepare pack");
  await shop.expectCommitted("acd", ["c", "d"]);
});

it("names only the message whose COMMIT fails", async () => {
  const shop = await stage();
  await shop.admin.query(`
    create function refuse() returns trigger language plpgsql as $$ begin raise 'no'; end $$;
    create constraint trigger refuse after insert on orders initially deferred for each row when (new.item = 'c') execute function refuse()`);

  expect(await shop.invoke()).toEqual(answer("c"));

  expect(shop.calls).toEqual(expect.arrayContaining(["prepare pack", "rollback part"]));
  await shop.expectCommitted("abd", ["b1", "b2", "d"]);
});

it.each<[string, Fault]>([
  ["the pack's prepare is throttled", (call) => call === "prepare pack" && throttled()],
  ["the answers to the pack's prepare are lost", (call, pass) => call === "prepare pack" && pass().then(down)],
  ["the pack's commit is throttled", (call) => call === "commit pack" && throttled()],
])("commits each message once before it returns, if %s", async (_, fault) => {
  const shop = await stage(fault);
  shop.commitTogether();

  expect(await shop.invoke()).toEqual(answer(""));

  expect(shop.calls[0]).toBe("prepare pack");
  await shop.expectCommitted("abcd", ["b1", "b2", "c", "d"]);
  await shop.expectEmpty();
});

it("gives its execution back soon if Cairn has none, and blames no message", async () => {
  const shop = await stage(throttled);

  expect(await shop.invoke()).toEqual(answer("", "", "abcd"));

  expect(shop.calls.filter((call) => call === "prepare pack")).toHaveLength(2);
  // With the connection's patience, each part would make at least ten attempts.
  expect(shop.calls.filter((call) => call === "prepare part").length).toBeLessThan(8 * PARTS.length);
  await shop.expectCommitted("", []);
});

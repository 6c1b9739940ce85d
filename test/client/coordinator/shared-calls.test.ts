import { expect, it, onTestFinished, vi } from "vitest";
import { newGtrid } from "../../../client/src/coordinator/branch.ts";
import { SharedCalls } from "../../../client/src/coordinator/shared-calls.ts";
import { useQuietPace } from "../support/pace.ts";
import { down, insert, intercept, useShops } from "../support/shop.ts";
import { isPostgres } from "../support/sql/database.ts";

useQuietPace();
const newShop = useShops();
const items = ["a", "b", "c", "d"];

const stage = async (answer: (pass: () => Promise<Response>) => Promise<Response> = (pass) => pass()) => {
  const shop = await newShop();
  const paths: string[] = [];
  intercept(({ path, body, pass }) => {
    paths.push(path.replace(/.*\//, ""));
    return path === "/dtx" && body !== "" && answer(pass);
  });
  const { signal } = new AbortController();
  const prepares = new SharedCalls(shop.cairn.connection, "prepare", signal);
  const commits = new SharedCalls(shop.cairn.connection, "commit", signal);
  const prepare = async (item: string, queue = shop.name, options = {}) => {
    const gtrid = newGtrid();
    await prepares.call(
      gtrid,
      { accepted: [], sent: [{ target: { queue }, message: { body: `"${item}"` } }] },
      options,
    );
    return gtrid;
  };
  const sendAll = async () => {
    const gtrids = await Promise.all(items.map((item) => prepare(item)));
    await Promise.all(gtrids.map((gtrid) => commits.call(gtrid, undefined, {})));
  };
  return { ...shop, paths, prepare, sendAll };
};

it("branches that come during a call share the next one", async () => {
  const { sendAll, paths, bodies } = await stage();
  await sendAll();
  expect(paths).toEqual(["prepare", "dtx", "commit", "dtx"]);
  expect((await bodies()).sort()).toEqual(items);
});

it.each([
  ["that must not be repeated", "a", { isAlone: true }],
  ["with large messages", "é".repeat(30_000), {}],
])("branches %s call alone", async (_, item, options) => {
  const { prepare, paths, name } = await stage();
  await Promise.all(items.map(() => prepare(item, name, options)));
  expect(paths).toEqual(items.map(() => "prepare"));
});

it("an application's fake timers stop no branch", async () => {
  const { sendAll, bodies, paths } = await stage();
  await sendAll();
  onTestFinished(() => void vi.useRealTimers());
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  paths.length = 0;
  await sendAll();
  expect(paths).toContain("dtx");
  expect(await bodies()).toHaveLength(8);
});

it("a lost answer of a shared call sends nothing twice", async () => {
  const { sendAll, bodies, paths } = await stage((pass) => pass().then(down));
  await sendAll();
  expect(paths).toContain("dtx");
  expect((await bodies()).sort()).toEqual(items);
});

it.each([403, 404, 405])("after a %i of a proxy or a policy, branches call alone", async (status) => {
  const { sendAll, paths, bodies } = await stage(async () => new Response("{}", { status }));
  using _ = vi.spyOn(Date, "now").mockReturnValue(Date.now());
  await sendAll();
  await sendAll();
  expect(paths.filter((path) => path === "dtx")).toHaveLength(2);
  expect(await bodies()).toHaveLength(8);
});

it("a refused branch gets its own error, and an aborted one is not sent", async () => {
  const { prepare, name, call, paths } = await stage();
  const inDoubt = async () => (await call("GET", "/dtx")).branches.length;
  const before = await inDoubt();
  paths.length = 0;
  const aborting = new AbortController();
  const all = [prepare("a"), prepare("b", "missing"), prepare("c", name, aborting), prepare("d")];
  aborting.abort("enough");

  expect(await Promise.allSettled(all)).toMatchObject([
    { status: "fulfilled" },
    { reason: { code: "not-found" } },
    { reason: "enough" },
    { status: "fulfilled" },
  ]);
  expect(paths).toContain("dtx");
  expect(await inDoubt()).toBe(before + 2);
});

it("twenty handlers write each row once, while shared calls and their answers get lost", async () => {
  let calls = 0;
  const shop = await stage((pass) => (++calls % 3 === 0 ? down() : pass().then(calls % 3 === 1 ? down : undefined)));
  const sent = Array.from({ length: 100 }, (_, i) => String(100 + i));
  await shop.queue.sendAll(sent.map((body) => ({ body })));
  const db = await shop.open(isPostgres ? { packs: false } : {});
  const consumer = db.consume(shop.queue, async ({ body }, tx) => void (await tx.query(insert, [body])), {
    ...shop.quick,
    concurrency: 20,
  });
  await expect.poll(shop.items).toHaveLength(100);
  await consumer.stop();
  await db.stop();

  expect([(await shop.items()).sort(), await shop.bodies(), shop.errors]).toEqual([sent, [], []]);
  expect(calls).toBeGreaterThan(2);
});

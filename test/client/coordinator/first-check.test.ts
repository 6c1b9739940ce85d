// tags: slow nightly-on-mariadb nightly-on-mysql
/** Nothing commits before the client knows that its database and its store are the ones that belong together. */
import { afterEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { startProxy } from "../../support/http/proxy.ts";
import { down, insert, intercept, useShops } from "../support/shop.ts";
import { postgresOnly } from "../support/sql/server.ts";

const newShop = useShops();
afterEach(() => void vi.unstubAllEnvs());

describe.each([
  ["a process", 30, undefined],
  ["a process without recovery", 0, undefined],
  ["a Lambda function", 30, "shop"],
])("%s that starts on an old copy of the database", (_, recoverEverySeconds, functionName) => {
  async function newCopy() {
    const shop = await newShop();
    const original = await shop.open();
    await original.recover();
    await original.stop();
    await shop.admin.query("update cairn_databases set turn = turn - 1");
    if (functionName) vi.stubEnv("AWS_LAMBDA_FUNCTION_NAME", functionName);
    return { ...shop, openCopy: (more = {}) => shop.open({ recoverEverySeconds, ...more }, shop.newPool({ max: 1 })) };
  }

  it("takes no message", async () => {
    const { openCopy, queue, quick, errors, both } = await newCopy();
    await queue.send("a");
    const failures: unknown[] = [];
    const consumer = (await openCopy()).consume(queue, ({ body }, tx) => tx.query(insert, [body]), {
      ...quick,
      onError: (error) => failures.push(error),
    });
    await expect.poll(() => failures.join()).toContain("another copy of this database");
    await consumer.stop();

    expect(await both(), errors.join()).toEqual([[], ["a"]]);
  });

  it("prepares nothing, even if Cairn was down at its start", async () => {
    const { openCopy, name, queue } = await newCopy();
    const end = intercept(down);
    const db = await openCopy({ outbox: true });
    end();
    const setTimer = () => db.transaction((tx) => tx.schedule(name, "key", 1, { inSeconds: 600 }));

    await expect(setTimer()).rejects.toThrow(/another copy of this database|has not reached/);
    expect(await queue.timer("key")).toBeUndefined();
  });
});

it("a first transaction on a pool of one waits for the check, and needs none while Cairn is down", async () => {
  const { open, newPool, name, queue, both } = await newShop();
  const end = intercept(down);
  const db = await open({ outbox: true }, newPool({ max: 1 }));
  await db.transaction((tx) => tx.query(insert, ["a"]).then(() => tx.send(name, "a")));
  end();
  await db.transaction((tx) => tx.schedule(name, "key", 1, { inSeconds: 600 }), { retries: 1 });
  await db.flush();

  expect([await both(), (await queue.timer("key"))?.key]).toEqual([[["a"], ["a"]], "key"]);
});

it("the first check of a copy doesn't get the original refused", async () => {
  const { open, call, column } = await newShop();
  await (await open()).transaction(() => {});
  const [id] = await column("select id from cairn_databases");

  await expect(call("GET", `/sessions/db-${id}`)).rejects.toMatchObject({ code: "not-found" });
});

describe("when the store is replaced", () => {
  async function replace(options: { outbox?: boolean }) {
    const shop = await newShop();
    const [proxy, service] = [await startProxy(shop.url), await startCairn()];
    onTestFinished(() => service.stop());
    const cairn = new Cairn({ url: proxy.url });
    const db = await shop.open(options, undefined, cairn);
    const sell = (item: string) => db.transaction((tx) => tx.send(shop.name, item));
    await sell("old");
    await db.recover();
    await expect.poll(shop.bodies).toEqual(["old"]);
    if (options.outbox) await db.flush();
    proxy.target = service.url;
    const queue = cairn.queue(shop.name);
    const arrived = async () => (await Array.fromAsync(queue.messages())).map(({ body }) => body);
    const changes = () => shop.errors.filter((error) => error.includes("store has changed"));
    return { ...shop, db, queue, sell, arrived, changes };
  }

  it.each(["a recovery", "a missing queue"])("%s shows it, and the outbox waits for a resume", async (by) => {
    const { db, queue, sell, arrived, changes } = await replace({ outbox: true });
    if (by === "a recovery") await db.recover();
    await sell("new");
    await expect.poll(changes).toHaveLength(1);
    await queue.declare();
    await expect(db.flush()).rejects.toThrow("cairn database resume");
    expect(await arrived()).toEqual([]);

    await db.takeAsOwn();
    await db.resolveSetAside("send");
    await db.flush();
    expect([await arrived(), changes().length]).toEqual([["new"], 1]);
  });

  postgresOnly.it("a client without the outbox reports it once, and goes on", async () => {
    const { db, queue, sell, arrived, changes, errors } = await replace({});
    await queue.declare();
    await db.recover();
    await db.recover();
    await sell("new");

    await expect.poll(arrived).toEqual(["new"]);
    expect([changes().length, errors.length]).toEqual([1, 1]);
  });
});

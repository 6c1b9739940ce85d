// tags: nightly
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { expect, it, onTestFinished, vi } from "vitest";
import { Cairn, routeHandler } from "../../client/src/index.ts";
import { withPostgres } from "../../client/src/postgres.ts";
import type { StartCairnOptions } from "../../local/index.ts";
import { secret, startOrders, startReceiver } from "../api/push/support.ts";
import { usePostgres } from "../support/postgres.ts";
import { isFull } from "../support/suite/size.ts";
import { callCairn, compileCache } from "../system/cli/cairn.ts";

const postgres = usePostgres();
let shops = 0;

/** A service that pushes `orders` to `serve`, behind a gateway that answers 502 if that fails. */
async function openShop(serve: (request: Request) => Promise<Response>, options: StartCairnOptions = {}) {
  const schema = `shop${++shops}`;
  await postgres.pool.query(`create schema ${schema}; create table ${schema}.orders (item text)`);
  const gateway = await startReceiver(async (response, { headers, body }) => {
    const request = new Request("https://shop.test/", { method: "POST", headers, body: String(body) });
    const answer = await serve(request).catch(() => new Response(null, { status: 502 }));
    response.writeHead(answer.status).end(await answer.text());
  });
  const service = await startOrders({ ...options, secrets: { shop: secret } });
  const cairn = new Cairn({ url: service.url });
  onTestFinished(() => cairn.stop());
  const db = await withPostgres(cairn, postgres.pool, {
    schema,
    serverless: true,
    recoverEverySeconds: 0,
    onError: () => {},
  });
  const orders = cairn.queue("orders");
  await cairn.queue("receipts").declare();
  await orders.declare({ push: { target: { function: gateway.url, secret: "shop" }, concurrency: 1 } });
  const rows = async () => (await postgres.pool.query(`table ${schema}.orders`)).rows.map(({ item }) => item).sort();
  const work: Parameters<typeof db.handler>[0] = ({ body }, tx) =>
    tx.query(`insert into ${schema}.orders values ($1)`, [body]);
  return { ...service, schema, db, orders, rows, work };
}

it.each(["handler", "batchHandler", ...(isFull ? ["longHandler"] : [])])(
  "a route with db.%s commits each job once, although it is frozen after each response, and killed before and after its COMMIT",
  async (kind) => {
    let instance: ChildProcess | undefined;
    let kills = 0;
    onTestFinished(() => void instance?.kill("SIGKILL"));
    const shop = await openShop(async (request) => {
      if (instance === undefined) {
        const env = {
          ...compileCache,
          ...postgres.env,
          VERCEL_REGION: "fra1",
          CAIRN_URL: shop.url,
          SCHEMA: shop.schema,
          SECRET: secret,
        };
        instance = fork(new URL("./route-victim.ts", import.meta.url), [kind], { env, execArgv: [] });
        await once(instance, "message");
      }
      instance.kill("SIGCONT");
      instance.send({ method: "POST", headers: [...request.headers], body: await request.text() });
      const [answer] = await Promise.race([once(instance, "message"), once(instance, "exit")]);
      if (typeof answer === "string") {
        instance.kill("SIGSTOP");
        return new Response(answer);
      }
      instance = undefined;
      throw new Error(`kill number ${++kills}`);
    });
    const sent: string[] = [];
    const send = (killAt: string) => {
      const bodies = [1, 2, 3].map((n) => `${killAt} ${n}`);
      sent.push(...bodies);
      return shop.orders.sendAll(bodies.map((body, i) => ({ body, ...(i === 1 && { headers: { killAt } }) })));
    };

    for (const [i, step] of ["before COMMIT", "after COMMIT"].entries()) {
      await send(step);
      await expect.poll(() => kills).toBe(i + 1);
      expect((await shop.rows()).includes(`${step} 2`)).toBe(step === "after COMMIT");
      expect((await shop.orders.stats()).held).toBeGreaterThan(0);
      await shop.advanceTime(20);
      await expect.poll(() => shop.db.recover().then(() => shop.listed())).toMatchObject({ depth: "0" });
    }
    // These get no help from a recovery.
    await send("never");
    await shop.emptied();

    expect(await shop.rows()).toEqual(sent.sort());
    expect((await shop.browse("receipts")).map(({ body }) => JSON.parse(String(body))).sort()).toEqual(sent);
  },
);

it("the redo log names a pushed job as the store does, even if it is a dead letter", async () => {
  const shop = await openShop(
    (request): Promise<Response> => routeHandler(shop.db.handler(shop.work), { secret })(request),
  );
  await shop.db.recover();
  await shop.change({ paused: true });
  const cairn = new Cairn({ url: shop.url });
  const call = <T>(method: string, path: string, body?: object) => cairn.connection.call<T>(method, path, { body });
  await cairn.queue("first").declare({ deadLetterQueue: "orders" });
  await cairn.queue("first").send("dead", { messageId: "7" });
  const { deliveries } = await call<{ deliveries: { deliveryId: string }[] }>("POST", "/queues/first/deliveries", {});
  await call("POST", "/deliveries/reject", { deliveryIds: deliveries.map(({ deliveryId }) => deliveryId) });
  await shop.orders.sendAll([{ body: "plain" }, { body: "with an id", messageId: "7" }]);
  await shop.db.transaction((tx) => tx.send("orders", "marked"));
  const listed = async () =>
    (await call<{ messages: { identity: string }[] }>("GET", "/queues/orders/messages")).messages;
  await expect.poll(listed).toHaveLength(4);
  const digests = (await listed()).map(({ identity }) => identity);
  await shop.change({ paused: false });
  await shop.emptied();

  const { rows } = await postgres.pool.query(`select jobs from ${shop.schema}.cairn_transactions where jobs <> ''`);
  expect(rows.map(({ jobs }) => jobs).sort()).toEqual(digests.sort());
});

it("a request that a proxy repeats, at once and later, commits once", async () => {
  const repeated = Promise.withResolvers<void>();
  const shop = await openShop(async (request): Promise<Response> => {
    const route = routeHandler(shop.db.handler(shop.work), { secret });
    await Promise.all([route(request.clone()), route(request.clone())]);
    return route(request).finally(repeated.resolve);
  });
  await shop.orders.sendAll([{ body: "a" }, { body: "b" }]);
  await repeated.promise;
  await shop.emptied();

  expect(await shop.rows()).toEqual(["a", "b"]);
});

it.each([
  ["a wrong secret", 401, routeHandler(() => expect.unreachable(), { secret: `whsec_${"A".repeat(32)}` })],
  ["a proxy's page", 200, async () => new Response("Please log in")],
])("%s is shown as a problem, and a job with a single attempt runs after the repair", async (_, status, broken) => {
  vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  let route: (request: Request) => Promise<Response> = broken;
  const shop = await openShop((request) => route(request));
  await shop.orders.change({ maxDeliveries: 1 });
  await shop.orders.send("a");
  await shop.fails(/./);
  // Otherwise the back-off would grow while the command starts.
  await shop.change({ paused: true });

  expect((await callCairn(["queues"], { CAIRN_URL: shop.url })).out).toMatch(
    RegExp(`orders .*the route answered ${status}`),
  );
  route = routeHandler(shop.db.handler(shop.work), { secret });
  await shop.change({ paused: false });
  await shop.emptied();
  expect(await shop.rows()).toEqual(["a"]);
  await shop.fails(/^$/);
});

it("a server on a shared store pushes to a route, whose hanging handler is rolled back at timeoutSeconds", async () => {
  const store = { database: postgres.url, allowFsyncOff: true };
  const shop = await openShop((request): Promise<Response> => routeHandler(handler, { secret })(request), store);
  let runs = 0;
  const handler = shop.db.handler(async (message, tx) => {
    await shop.work(message, tx);
    if (++runs > 1) return;
    await shop.change({ timeoutSeconds: 30 });
    await new Promise(() => {});
  });
  await shop.change({ timeoutSeconds: 1 });
  await shop.orders.send("a");
  await shop.emptied();

  expect(await shop.rows()).toEqual(["a"]);
  expect(runs).toBeGreaterThan(1);
  expect(shop.log.join()).not.toContain("did not answer");
});

it.each(["time runs out", "handlerTimeoutSeconds pass", "COMMIT fails"])(
  "a batch handler that is made for each request fails only the guilty job if its %s",
  async (fault) => {
    const shop = await openShop((request): Promise<Response> => route(request));
    await postgres.pool.query(`alter table ${shop.schema}.orders add unique (item) deferrable initially deferred`);
    const route = routeHandler((event) => handlerOfRequest()(event, { getRemainingTimeInMillis: () => 600_000 }), {
      secret,
    });
    const timers = vi.spyOn(globalThis, "setTimeout");
    onTestFinished(() => timers.mockRestore());
    const fireLatest = (ms: number) => timers.mock.calls.findLast((call) => call[1] === ms)?.[0]();
    const handlerOfRequest = () =>
      shop.db.batchHandler(async (messages, tx) => {
        for (const message of messages) {
          await shop.work(message, tx);
          if (message.body !== "guilty") continue;
          await shop.work(message, tx);
          // The handler keeps 600 ms for its answer, and a declared queue allows 15 minutes.
          if (fault !== "COMMIT fails")
            await new Promise(() => fireLatest(fault === "time runs out" ? 599_400 : 900_000));
        }
      });
    await shop.orders.declare({ maxDeliveries: 1 });
    await shop.orders.sendAll(["a", "guilty", "b"].map((body) => ({ body })));
    await shop.emptied();

    expect(await shop.rows()).toEqual(["a", "b"]);
    const failed = await Array.fromAsync(shop.orders.jobs({ state: "failed" }));
    expect(failed).toMatchObject([{ body: "guilty" }]);
    expect(/timed out: raise push.timeoutSeconds, which allows 30 s/.test(String(failed[0]?.error))).toBe(
      fault === "time runs out",
    );
  },
);

// tags: nightly-on-mariadb
/** The call that commits a handler's transaction and leases its consumer's next messages. */
import { once } from "node:events";
import { expect, it } from "vitest";
import type { Deliveries } from "../../../client/src/api.ts";
import type { Message } from "../../../client/src/index.ts";
import { Cairn } from "../../../client/src/index.ts";
import { historyByMode } from "../../../shared/domain/history.ts";
import { poolForPack } from "../support/commits-together.ts";
import { isPack, meetingOf } from "../support/crowd.ts";
import { down, insert, intercept, useShops } from "../support/shop.ts";
import { isPostgres } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";

const newShop = useShops();

const names = (count: number) => Array.from({ length: count }, (_, i) => `m${i}`);

type Answering = (pass: () => Promise<Response>) => Promise<Response>;

/** A queue with a backlog. `answers` stands between the client and the service, by the kind of call. */
async function backlog(count: number, answers: Partial<Record<string, Answering>> = {}, fields = (_: string) => ({})) {
  const shop = await newShop({ history: historyByMode.all });
  await shop.queue.sendAll(names(count).map((body) => ({ body, ...fields(body) })));
  const cairn = new Cairn({ url: shop.url });
  const { pool, commitTogether } = poolForPack(shop);
  const db = await shop.open({}, pool, cairn);
  const calls: { readonly kind: string; readonly body: string }[] = [];
  intercept(({ path, body, pass }) => {
    const kind = path.startsWith("/consumers/") ? "joined" : String(path.split("/").at(-1));
    calls.push({ kind, body });
    return answers[kind]?.(pass);
  });
  const bodiesOf = (wanted: string) =>
    calls.filter(({ kind }) => kind === wanted).map(({ body }) => JSON.parse(body || "{}"));
  const source = cairn.queue(shop.name);
  const options = { ...shop.quick, leaseSeconds: 600 };
  const consume = (more = {}, after = (_: Message): unknown => undefined) =>
    db.consume(source, (message, tx) => tx.query(insert, [message.body]).then(() => after(message)), {
      ...options,
      ...more,
    });
  const countsOf = (...kinds: string[]) => kinds.map((kind) => bodiesOf(kind).length);
  return { ...shop, db, source, options, calls, bodiesOf, countsOf, consume, commitTogether };
}

it.each([{}, { group: "one" }])("a handler with a backlog makes two calls for each message (%j)", async (fields) => {
  const shop = await backlog(20, {}, () => fields);
  await using _ = shop.consume({ name: "billing" });
  await expect.poll(shop.items).toEqual(names(20));
  await expect.poll(() => shop.calls.length).toBeGreaterThan(40);

  const kinds = shop.calls.slice(0, 41).map(({ kind }) => kind);
  expect(kinds).toEqual(["deliveries", ...names(20).flatMap(() => ["prepare", "joined"])]);
  await shop.expectEmpty();
  const runs = names(20).map(() => ({ consumer: "billing", startedAt: expect.any(String) }));
  await expect.poll(() => Array.fromAsync(shop.queue.runs())).toMatchObject(runs);
  expect(shop.errors).toEqual([]);
});

it("a message that it has leased has its consumer's lease, and not the queue's", async () => {
  const leased = Promise.withResolvers<Deliveries>();
  const joined: Answering = async (pass) => {
    const response = await pass();
    leased.resolve((await response.clone().json()) as Deliveries);
    return response;
  };
  const shop = await backlog(2, { joined });
  const startMs = Date.now();
  await using _ = shop.consume({ leaseSeconds: 3_600 });

  const [next] = (await leased.promise).deliveries;
  expect(Date.parse(String(next?.leaseExpiresAt))).toBeGreaterThanOrEqual(startMs + 3_600_000);
});

it("a consumer without its database releases the message that its last commit has leased", async () => {
  const [leased, answered] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const joined: Answering = async (pass) => {
    const response = await pass();
    leased.resolve();
    await answered.promise;
    return response;
  };
  const shop = await backlog(5, { joined });
  const user = await shop.createUser();
  if (isPostgres) await shop.admin.query(`grant all on all tables in schema ${shop.name} to ${user}`);
  const db = await shop.open({}, shop.newPool({ user }), new Cairn({ url: shop.url }));
  const handle = ({ body, signal }: Message) => body === "m1" && once(signal, "abort");
  await using _ = db.consume(shop.name, handle, { ...shop.options, concurrency: 2 });
  await leased.promise;
  await shop.refuseLogins();
  await expect.poll(() => shop.errors).not.toEqual([]);
  answered.resolve();

  await expect.poll(() => shop.queue.stats()).toMatchObject({ available: 4, leased: 0 });
});

postgresOnly.it("the commit of a pack leases a message for each of its handlers", async () => {
  const shop = await backlog(8);
  shop.commitTogether();
  await using _ = shop.consume({ concurrency: 4 }, meetingOf(4));
  await shop.expectEmpty();

  expect((await shop.items()).toSorted()).toEqual(names(8));
  expect(shop.bodiesOf("joined").filter(({ xid }) => isPack(xid))).toContainEqual(
    expect.objectContaining({ maxMessages: 4 }),
  );
});

it("of a batch that was split, only the last commit leases messages", async () => {
  const shop = await backlog(2);
  await using _ = shop.db.consumeBatch(
    shop.source,
    (messages) => {
      if (messages.length > 1) throw new Error("one at a time");
    },
    { ...shop.options, batchSize: 2 },
  );
  await shop.expectEmpty();

  expect(shop.calls.map(({ kind }) => kind).filter((kind) => /commit|joined/.test(kind))).toEqual(["commit", "joined"]);
});

it.each([
  ["an IAM policy lacks the route", 403, { message: "Forbidden" }, 25],
  ["the gateway lacks the route", 404, { message: "Not Found" }, 3],
  ["its function is throttled", 503, { message: "Service Unavailable" }, 3],
  ["a proxy answers for Cairn", 200, { deliveries: [] }, 3],
])("commits alone, and reports nothing, if %s", async (_name, status, body, count) => {
  const shop = await backlog(count, { joined: async () => Response.json(body, { status }) });
  await using _ = shop.consume();
  await shop.expectEmpty();

  expect([await shop.items(), shop.errors]).toEqual([names(count), []]);
  expect(shop.countsOf("joined", "commit")).toEqual([1, count]);
});

it("handles each message once if the answer is lost", async () => {
  const shop = await backlog(3, { joined: (pass) => pass().then(down) });
  await using _ = shop.consume();
  await expect.poll(shop.items).toEqual(["m0", "m2"]);
  await shop.call("POST", `/queues/${shop.name}/leases/end`, { sequences: ["1"] });
  await shop.expectEmpty();

  expect([await shop.items(), shop.errors]).toEqual([["m0", "m2", "m1"], []]);
});

it("a slow call doesn't hold up the commit, and its messages are still handled", async () => {
  const committed = Promise.withResolvers<void>();
  const shop = await backlog(2, {
    joined: (pass) => committed.promise.then(pass),
    commit: (pass) => pass().finally(committed.resolve),
  });
  await using _ = shop.consume();
  await shop.expectEmpty();

  expect(
    shop.calls
      .map(({ kind }) => kind)
      .filter((kind) => kind !== shop.name)
      .slice(0, 5),
  ).toEqual(["deliveries", "prepare", "joined", "commit", "prepare"]);
});

it("releases what it has leased after stop(), without counting the delivery", async () => {
  const stopped = Promise.withResolvers();
  const joined: Answering = (pass) => {
    stopped.resolve(consumer.stop());
    return pass();
  };
  const shop = await backlog(2, { joined });
  const consumer = shop.consume();
  await stopped.promise;

  expect(await shop.items()).toEqual(["m0"]);
  const { deliveries } = await shop.call("POST", `/queues/${shop.name}/deliveries`);
  expect(deliveries).toMatchObject([{ body: '"m1"', deliveryCount: 1 }]);
});

it("a job that it has leased can be cancelled, and the job that it commits can't", async () => {
  const answers: string[] = [];
  const joined: Answering = async (pass) => {
    if (answers.length > 0) return pass();
    answers.push(await shop.queue.cancelJob("m0"));
    return pass().finally(async () => answers.push(await shop.queue.cancelJob("m1")));
  };
  const shop = await backlog(3, { joined }, (key) => ({ key }));
  await using _ = shop.consume();
  await shop.expectEmpty();

  expect([answers, await shop.items(), shop.errors]).toEqual([["too-late", "cancelled"], ["m0", "m2"], []]);
});

// tags: slow on-mariadb nightly-on-mysql nightly-on-newest-postgres
/** The queues of an outbox don't wait for each other, and no ordinary job stays there. `claims.test.ts` has the claim on its own. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { expect, it, vi } from "vitest";
import type { MessagePage } from "../../../client/src/api.ts";
import { intercept, useShops } from "../support/shop.ts";
import { driver } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";
import { insertInOutbox, jsonObject, secondsAgo, series } from "../support/sql/statements.ts";

const newShop = useShops();
const upTo = (length: number) => Array.from({ length }, (_, n) => n + 1);

async function start(settings = {}) {
  const shop = await newShop(settings);
  const db = await shop.open();
  await db.flush();
  const add = (body: unknown, options: object = {}, queue = shop.name) =>
    shop.admin.query(insertInOutbox, [queue, JSON.stringify(body), JSON.stringify(options)]);
  const addMany = (count: number, options = "null", queue = shop.name) =>
    shop.admin.query(
      `insert into cairn_outbox (queue, body, options) select '${queue}', n, ${options} from ${series(1, count)} order by n`,
    );
  return { ...shop, db, add, addMany };
}

/** Holds the prepares that `which` chooses. */
function holdPrepares(which: (body: string) => boolean = () => true) {
  const released = Promise.withResolvers<void>();
  const bodies: string[] = [];
  intercept(
    ({ path, body, pass }) =>
      path.endsWith("/prepare") && which(body) && bodies.push(body) > 0 && released.promise.then(pass),
  );
  return { bodies, release: released.resolve };
}

it("sends a mail with the first rows of an import, and runs four hand-overs at once", async () => {
  const { name, cairn, db, add, addMany, queue } = await start();
  await cairn.queue(`${name}-mail`).declare();
  await addMany(3_000);
  await add("mail", {}, `${name}-mail`);
  const held = holdPrepares();
  const flushing = db.flush({ withinMs: 100_000 });
  await expect.poll(() => held.bodies).toHaveLength(4);
  held.release();
  await flushing;

  expect(held.bodies[0]).toContain(`${name}-mail`);
  expect(await queue.stats()).toMatchObject({ available: 3_000 });
});

it("sends a mail beside an import of invalid rows, but no row that may follow one", async () => {
  const { name, cairn, admin, db, add, addMany, errors, bodiesOn } = await start();
  await cairn.queue(`${name}-mail`).declare();
  await add("invalid", { group: "g", grup: 1 });
  await add("follower", { group: "g" });
  await admin.query(`insert into cairn_outbox (exchange, body, options) values ('amq.fanout', '1', '{"group":"g"}')`);
  await add("mail", {}, `${name}-mail`);
  await add("follower", { group: "g" }, `${name}-mail`);
  // Only 45 keys fit a hand-over, so four can't take all of these.
  await addMany(200, `${jsonObject}('key', n, 'grup', 1)`);
  const held = holdPrepares();
  const flushing = db.flush({ withinMs: 100_000 }).catch(String);
  await expect.poll(() => held.bodies).toHaveLength(1);
  expect(errors.length).toBeLessThan(200);
  await admin.query("delete from cairn_outbox where id > 5");
  held.release();

  expect(await flushing).toMatch(/ids 1\), set aside.*ids 2\), waiting.*ids 3\), waiting.*ids 5\), waiting/);
  expect(await bodiesOn(`${name}-mail`)).toEqual(["mail"]);
});

it("takes more rows again after few have fit, even if another lane doesn't use its share", async () => {
  const { name, db, add, addMany } = await start();
  await add("invalid", { group: "g", grup: 1 }, `${name}-other`);
  await add("stuck", { group: "g" }, `${name}-other`);
  await expect(db.flush()).rejects.toThrow("set aside");
  await addMany(46, `${jsonObject}('key', n)`);
  await addMany(200);
  const prepares = holdPrepares();
  prepares.release();
  await expect(db.flush({ withinMs: 100_000 })).rejects.toThrow("set aside");

  const sizes = prepares.bodies.map((body) => body.split('"body":').length - 1);
  expect(sizes.filter((size) => size > Math.ceil(45 / 2)).length).toBeGreaterThan(1);
});

it("flushes a row with an earlier id that is committed during the hand-over", async () => {
  const { name, newPool, db, add, bodies } = await start();
  const late = await newPool()[driver.connect]();
  await late.query("begin");
  await late.query(insertInOutbox, [name, '"late"', "{}"]);
  await add("first");
  const held = holdPrepares();
  const flushing = db.flush({ withinMs: 100_000 });
  await expect.poll(() => held.bodies).toHaveLength(1);
  await late.query("commit").finally(() => late.release());
  held.release();
  await flushing;

  expect(await bodies()).toEqual(["first", "late"]);
});

it("lists a row that is set aside behind the rows of ten other queues", async () => {
  const { admin, db, add } = await start();
  for (const n of upTo(11)) await add(n, {}, `q${n}`);
  await admin.query("update cairn_outbox set set_aside = 'why' where queue = 'q11'");

  expect(await db.setAsideRows()).toEqual([{ destination: "queue q11", reason: "why", count: 1, ids: ["11"] }]);
  await admin.query("delete from cairn_outbox");
});

it("answers for a key of one queue while the rows of another still wait", async () => {
  const { name, cairn, admin, db, queue, add } = await start();
  await cairn.queue(`${name}-import`).declare();
  await add("of a frozen process", {}, `${name}-import`);
  await admin.query(`update cairn_outbox set claimed_until = ${secondsAgo(-600)}`);
  await db.transaction((tx) => tx.send(name, "mail", { key: "k" }));

  expect(await queue.cancelJob("k")).toBe("cancelled");
  await admin.query("update cairn_outbox set claimed_until = null");
});

it("holds no lock and no connection while Cairn is slow, and only the group of its rows waits", async () => {
  const { admin, db, open, add, bodies, activity } = await start();
  await add("slow", { group: "a" });
  const held = holdPrepares((body) => body.includes("slow"));
  const flushing = db.flush({ withinMs: 100_000 });
  await expect.poll(() => held.bodies).toHaveLength(1);
  await admin.query(`update cairn_outbox set claimed_until = ${secondsAgo(-600)}`);
  expect(await activity()).toEqual([]);
  await add("follower", { group: "a" });
  await add("other", { group: "b" });
  const other = (await open()).flush({ withinMs: 100_000 });
  await expect.poll(bodies).toEqual(["other"]);
  held.release();
  await Promise.all([flushing, other]);

  expect(await bodies()).toEqual(["other", "slow", "follower"]);
});

it.each(["is handed over by another process", "is replaced by a newer row with its id"])(
  "sends nothing of a hand-over whose row %s in the meantime",
  async (what) => {
    const { name, admin, db, open, add, bodies, errors, column } = await start();
    await add("first");
    await admin.query(`update cairn_outbox set created_at = ${secondsAgo(5)}`);
    let isFirst = true;
    const held = holdPrepares(() => isFirst);
    const flushing = db.flush({ withinMs: 100_000 });
    await expect.poll(() => held.bodies).toHaveLength(1);
    isFirst = false;
    await admin.query(`update cairn_outbox set claimed_until = ${secondsAgo(1)}`);
    if (what.includes("another")) await (await open()).flush();
    // As after a failover that has lost the first row.
    else
      await admin.query(
        `update cairn_outbox set body = '"newer"', created_at = ${secondsAgo(0)} where queue = '${name}'`,
      );
    held.release();
    await flushing;

    expect([await bodies(), errors]).toEqual([[what.includes("another") ? "first" : "newer"], []]);
    expect(await column("select id from cairn_outbox")).toEqual([]);
  },
);

it("lets no publish pass a refused row of its group, nor a later row pass that publish", async () => {
  const { name, cairn, db, admin, add, bodies, bodiesOn } = await start();
  const late = `${name}-late`;
  await cairn.exchange(name).create({ type: "fanout" });
  await add("opened", { group: "ticket" }, late);
  await expect(db.flush()).rejects.toThrow("does not exist");
  await admin.query(
    `insert into cairn_outbox (exchange, body, options) values ('${name}', '"closed"', '{"group":"ticket"}')`,
  );
  await add("archived", { group: "ticket" });
  await add("other", { group: "other" });
  await expect(db.flush()).rejects.toThrow("an earlier row of the same group stays");
  expect(await bodies()).toEqual(["other"]);

  await cairn.exchange(name).bind(name);
  vi.spyOn(performance, "now").mockReturnValue(0);
  await cairn.exchange(name).bind(await cairn.queue(late).declare());
  await db.flush();
  expect([await bodiesOn(late), await bodies()]).toEqual([
    ["opened", "closed"],
    ["other", "closed", "archived"],
  ]);
});

it("takes full hand-overs beside a missing queue, and empties that lane in a few when the queue exists", async () => {
  const { name, cairn, db, addMany, errors } = await start();
  await addMany(1_500, "null", `${name}-late`);
  await addMany(1_500);
  await expect(db.flush({ withinMs: 100_000 })).rejects.toThrow(
    `rows remain in the outbox: 1500 for queue ${name}-late`,
  );
  const late = await cairn.queue(`${name}-late`).declare();
  const call = vi.spyOn(cairn.connection, "call");
  await db.flush({ withinMs: 100_000 });

  expect(call.mock.calls.filter(([, path]) => path.endsWith("/prepare")).length).toBeLessThan(15);
  expect([(await late.stats()).available, errors.length]).toEqual([1_500, 1]);
});

it("keeps a row's group that equals its key, unless the row has a tenant", async () => {
  const { db, add, cairn, name, errors } = await start();
  await add("named", { key: "a", group: "a" });
  await add("only a key", { key: "b" });
  await add("of a tenant", { key: "c", group: "c", tenant: "t" });
  await db.flush();
  const { messages } = await cairn.connection.call<MessagePage>("GET", `/queues/${name}/messages`);
  const named = messages.map(({ body, groupNamed }) => [JSON.parse(body), groupNamed === true]);
  expect(Object.fromEntries(named)).toEqual({ named: true, "only a key": false, "of a tenant": false });
  expect(errors).toEqual([]);
});

it("makes a dead letter of an expired row, which absorbs no later job with its key", async () => {
  const { admin, db, add, queue, errors } = await start();
  await add("expired", { ttlSeconds: 60, key: "code", group: "code" });
  await add("also expired", { ttlSeconds: 60, deduplicationId: "d" });
  await admin.query(`update cairn_outbox set created_at = ${secondsAgo(61)}`);
  await add("fresh", { ttlSeconds: 600, key: "code" });
  await add("also fresh", { deduplicationId: "d" });
  await db.flush();
  const handled: unknown[] = [];
  const consumer = queue.consume(({ body }) => void handled.push(body), { waitSeconds: 1 });
  await expect.poll(() => handled.toSorted()).toEqual(["also fresh", "fresh"]);
  await consumer.stop();

  const failed = async () =>
    (await Array.fromAsync(queue.jobs({ state: "failed" }))).map(({ body }) => body).toSorted();
  await expect.poll(failed).toEqual(["also expired", "expired"]);
  expect(errors).toEqual([]);
});

it.each(["queue", "exchange"])("sets a row for a %s aside that is larger than its queue may be", async (kind) => {
  const { name, cairn, admin, db, bodies } = await start({ maxBytes: 100, overflow: "ring" });
  await cairn.exchange(name).create({ type: "fanout" });
  await cairn.exchange(name).bind(name);
  for (const body of ["1", "2".repeat(101), "3"])
    await admin.query(`insert into cairn_outbox (${kind}, body) values ('${name}', '${body}')`);

  await expect(db.flush()).rejects.toThrow(/^rows remain in the outbox: 1 for .* set aside .* its maxBytes is 100$/);
  expect(await bodies()).toEqual([1, 3]);
});

it("lets the rows wait again that version 0.11 has set aside as expired or as followers", async () => {
  const { admin, db, add, bodies } = await start();
  await add(1, { ttlSeconds: 60, group: "a" });
  await add(2, { group: "a" });
  await add(3, { group: "b" });
  await add(4, { group: "b" });
  const setAside = (body: number, reason: string) =>
    `update cairn_outbox set set_aside = '${reason}' where body = '${body}';`;
  await admin.query(`update cairn_outbox set created_at = ${secondsAgo(61)};
    ${setAside(1, "its ttlSeconds ended before it was handed over")} ${setAside(3, "why")} ${setAside(4, "its group waits for row 3")}`);
  await expect(db.flush()).rejects.toThrow(/\(ids 3\), set aside.*\(ids 4\), waiting/);
  await db.resolveSetAside("delete", [3]);
  await db.flush();

  expect(await bodies()).toEqual([2, 4]);

  // A process of that version may still be running.
  await add(5, { group: "b" });
  await add(6, { group: "b" });
  await admin.query(`${setAside(5, "why")} ${setAside(6, "its group waits for row 5")}`);
  expect(await db.resolveSetAside("delete")).toBe(1);
  await db.flush();
  expect(await bodies()).toEqual([2, 4, 6]);
});

postgresOnly.it("refuses a transaction's job that is larger than its ring queue", async () => {
  const { name, db } = await start({ maxBytes: 100, overflow: "ring" });

  await expect(db.transaction((tx) => tx.send(name, "x".repeat(101), { group: "g" }))).rejects.toThrow(
    "its maxBytes is 100",
  );
  expect(await db.outbox()).toMatchObject({ waiting: 0, setAside: 0 });
});

postgresOnly.it("refuses a job for a full queue while earlier rows wait for its room, and no longer", async () => {
  const { name, db, addMany, bodies, call } = await start({ maxMessages: 3 });
  const take = (maxMessages: number) => call("POST", `/queues/${name}/deliveries`, { maxMessages, settle: "none" });
  const send = () => db.transaction((tx) => tx.send(name, "new", { group: "g" }));
  await addMany(5);
  await expect(db.flush()).rejects.toThrow("is full");
  // From now on, the relay never finds its next retry due.
  vi.spyOn(performance, "now").mockReturnValue(performance.now());
  await take(1);
  await expect(send()).rejects.toMatchObject({ code: "resource-limit-exceeded" });

  await take(3);
  await vi.waitFor(send, 60_000);
  await db.flush();
  expect(await bodies()).toEqual([5, "new"]);
});

it("refuses an oversized cohort before it has filled the memory", async () => {
  const { name, db } = await start();
  let sent = 0;
  const sending = db.transaction(async (tx) => {
    const cohort = await tx.beginCohort(name, "done");
    for (; sent < 400; sent++) await tx.send(name, "x".repeat(1_000_000), { cohort });
  });

  await expect(sending).rejects.toThrow("one more job whose handler sends the rest");
  expect(sent).toBe(16);
});

it.each([
  ["fails if it ends its pool while its rows wait", "", 1, 20],
  ["succeeds if it stops first", "await cairn.stop();", 0, 0],
])("a script %s", async (_, stop, exitCode, waiting) => {
  const { name, url, settings, db, column } = await start();
  const from = (path: string) => JSON.stringify(new URL(path, import.meta.url).href);
  const program = `
    import { Cairn } from ${from("../../../client/src/index.ts")};
    import { driver } from ${from("../support/sql/database.ts")};
    const [cairn, pool] = [new Cairn({ url: "${url}" }), driver.newPool(${JSON.stringify(settings)})];
    const db = await driver.open(cairn, pool, { schema: "${name}", outbox: true, recoverEverySeconds: 0 });
    const [ordinary, ended] = [fetch, Promise.withResolvers()];
    globalThis.fetch = (...given) => ended.promise.then(() => ordinary(...given));
    await db.transaction((tx) => Promise.all(${JSON.stringify(upTo(20))}.map((n) => tx.send("${name}", n))));
    if (${stop !== ""}) ended.resolve();
    ${stop}
    await pool.end();
    ended.resolve();`;
  const script = spawn(process.execPath, ["--input-type=module", "--eval", program]);
  const [errors, [code]] = await Promise.all([text(script.stderr), once(script, "exit")]);

  expect([code, (await column("select id from cairn_outbox")).length], errors).toEqual([exitCode, waiting]);
  expect(errors.includes("call `await cairn.stop()`")).toBe(exitCode === 1);
  await db.flush();
});

it("keeps the order of each group, with more rows and groups than four hand-overs take", async () => {
  const { name, db, open, addMany, queue } = await start();
  await addMany(700, `${jsonObject}('group', concat('g', n % 130))`);
  await Promise.all([db, await open()].map((one) => one.flush({ withinMs: 100_000 })));

  const all = (await Array.fromAsync(queue.messages())).map(({ body }) => Number(body));
  const byGroup = (numbers: number[]) => Object.groupBy(numbers, (n) => n % 130);
  expect(byGroup(all), name).toEqual(byGroup(upTo(700)));
});

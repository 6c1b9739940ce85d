// tags: slow nightly-on-newest-postgres
/** Beside an old snapshot, the outbox's reads skip the deleted rows, and miss no other. */
import pg from "pg";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { open, serviceFor, WAYS } from "./opening.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

const OUTBOX = "cairn.cairn_outbox";
const SEQUENCE = "cairn.cairn_outbox_id_seq";
/** The deleted rows of each test fill more pages than this. */
const MANY_PAGES = 500;

const insert = (body: unknown, queue = "jobs", id = "default"): string =>
  `insert into ${OUTBOX} (id, queue, body, options) overriding system value values (${id}, '${queue}', '${body}', '{"group":"g"}')`;

/** Only a flush hands over, and only `pass` moves the client's clock. */
async function start(way: (typeof WAYS)[number] = "embedded") {
  // The store's connections keep the method that they were made with.
  const query = vi.spyOn(pg.Client.prototype, "query");
  onTestFinished(() => query.mockRestore());
  const [{ pool }, service] = await Promise.all([newApp(), serviceFor(way)]);
  const opened = await open(pool, { ...service, outbox: true, recoverEverySeconds: 0 });
  const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now());
  onTestFinished(() => clock.mockRestore());
  const begin = async (text: string) => {
    const client = await pool.connect();
    onTestFinished(() => client.release(true));
    await client.query(`begin isolation level repeatable read; ${text}`);
    return client;
  };
  // As `pg_dump` does.
  const dump = await begin(
    `set transaction read only; lock ${OUTBOX} in access share mode; select last_value from ${SEQUENCE}`,
  );
  const flush = () => opened.db.flush().catch((error) => expect(error.message).toContain("rows remain"));
  const pass = async (seconds: number) => {
    for (let i = 0; i < seconds; i++) {
      clock.mockReturnValue(performance.now() + 1_000);
      await flush();
    }
  };
  const deleteMany = () =>
    pool.query(`insert into ${OUTBOX} (queue, body) select 'deleted', repeat('x', 1000) from generate_series(1, 5000);
                delete from ${OUTBOX} where queue = 'deleted'`);
  /** The most pages that one of the work's reads of the outbox visits, when it runs again. */
  const pagesOf = async (work: () => Promise<unknown>): Promise<number> => {
    query.mockClear();
    await work();
    const { calls, contexts } = query.mock;
    const sent = calls.map(([given, values]: readonly unknown[], i) => ({
      text: String(Object(given).text ?? given),
      values: Object(given).values ?? values,
      client: contexts[i] as pg.Client,
    }));
    const pages: number[] = [];
    for (const { text, values, client } of sent) {
      // A claim follows its settings. It runs again for ten rows, because only its search matters here.
      const claim = /^(.*; )(EXECUTE write_beside\w+\((?!.*\{\d+\}).*|with settings.*)/s.exec(text);
      if (!claim && !/^(select|with bound).*cairn_outbox\b/s.test(text)) continue;
      // Only a flush looks for the rows that remain, and it reads the whole table.
      if (text.includes("json_agg(kinds)")) continue;
      const explain = "explain (analyze, buffers, format json)";
      const results = await (claim
        ? client.query(`begin; ${claim[1]} ${explain} ${claim[2]?.replaceAll(/(?<=['$])500(?=['$])/g, "10")}; rollback`)
        : pool.query(`${explain} ${text}`, values));
      const [{ Plan: plan }] =
        [results].flat().findLast(({ command }) => command === "EXPLAIN")?.rows[0]["QUERY PLAN"] ?? [];
      pages.push(plan["Shared Hit Blocks"] + plan["Shared Read Blocks"]);
    }
    expect(pages).not.toEqual([]);
    return Math.max(...pages);
  };
  const raiseFloor = async () => {
    await deleteMany();
    for (let i = 0; i < 50; i++) await flush();
    await pass(4);
  };
  const hasFloor = async () => (await pagesOf(flush)) < MANY_PAGES / 5;
  return { ...opened, pool, dump, begin, flush, pass, deleteMany, pagesOf, raiseFloor, hasFloor };
}

describe.each(WAYS)("%s", (way) => {
  it("hand-overs, polls, heartbeats and reads for keys visit few pages", async () => {
    const { pool, db, jobs, bodies, flush, deleteMany, pagesOf, raiseFloor } = await start(way);
    const works = [() => pool.query(insert(1)).then(flush), () => db.recover(), () => jobs.job("k")];
    await deleteMany();
    for (const work of works) expect(await pagesOf(work)).toBeGreaterThan(MANY_PAGES);
    await raiseFloor();

    for (const work of works) expect(await pagesOf(work)).toBeLessThan(50);
    expect(await bodies()).toEqual([1, 1]);
  });

  it("a backlog above the floor is not read whole", async () => {
    const { pool, db, flush, pagesOf, raiseFloor } = await start(way);
    await pool.query(`${insert(1)}; analyze ${OUTBOX}`).then(flush);
    await raiseFloor();
    const backlog = `insert into ${OUTBOX} (queue, body) select 'jobs', repeat('1', 1000) from generate_series(1, 20000)`;
    const work = async () => {
      await pool.query(insert(2));
      await db.recover();
      // The reads run again when it is there.
      await pool.query(backlog);
    };

    // A page of 1,000 rows is the largest read.
    expect(await pagesOf(work)).toBeLessThan(MANY_PAGES);
  });

  it("a queue between two backlogs above the floor gets its turn at once", async () => {
    const { pool, cairn, db, bodies, raiseFloor, hasFloor } = await start(way);
    await raiseFloor();
    expect(await hasFloor()).toBe(true);
    const backlog = (queue: string) =>
      `insert into ${OUTBOX} (queue, body) select '${queue}', n from generate_series(1, 300) n`;
    await pool.query(`${backlog("a")}; ${insert(1)}; ${backlog("z")}`);
    await expect(db.flush()).rejects.toThrow(/300 for queue a .* 300 for queue z/);
    expect(await bodies()).toEqual([1]);

    for (const queue of ["a", "z"]) await cairn.queue(queue).declare();
    await db.flush();
  });

  it("rows that are set aside or refused don't hold the floor back, and return in their order", async () => {
    const { pool, cairn, db, bodies, flush, raiseFloor, hasFloor } = await start(way);
    await pool.query(`${insert(1)}; update ${OUTBOX} set set_aside = 'by hand'; ${insert(1, "missing")}`);
    await raiseFloor();
    expect(await hasFloor()).toBe(true);
    await pool.query(`${insert(2)}; ${insert(2, "missing")}`).then(flush);
    expect(await bodies()).toEqual([]);

    const missing = await cairn.queue("missing").declare();
    await db.resolveSetAside("send");
    await db.flush();
    expect(await bodies()).toEqual([1, 2]);
    expect((await Array.fromAsync(missing.messages())).map(({ body }) => body)).toEqual([1, 2]);
  });
});

it("a process that starts beside an old snapshot has its floor after a second", async () => {
  const { pool, deleteMany, pagesOf } = await start();
  await deleteMany();
  const { db } = await open(pool, { outbox: true, recoverEverySeconds: 0 });
  await db.flush();
  vi.mocked(performance.now).mockReturnValue(performance.now() + 1_000);
  await db.flush();

  expect(await pagesOf(() => db.flush())).toBeLessThan(MANY_PAGES / 5);
});

it("more rows stay than the floor lists", async () => {
  const { pool, db, bodies, deleteMany, raiseFloor, hasFloor } = await start();
  await deleteMany();
  await pool.query(
    `insert into ${OUTBOX} (queue, body, set_aside) select 'jobs', n, 'by hand' from generate_series(1, 102) n`,
  );
  await raiseFloor();
  expect(await hasFloor()).toBe(false);
  await db.resolveSetAside("send");
  await db.flush();

  expect(await bodies()).toEqual(Array.from({ length: 102 }, (_, n) => n + 1));
});

it.each([
  ["has inserted a row", insert(1), "commit"],
  ["has only taken an id", `select nextval('${SEQUENCE}')`, `${insert(1, "jobs", `currval('${SEQUENCE}')`)}; commit`],
])("the floor waits for a slow transaction that %s", async (_, first, last) => {
  const { pool, db, bodies, begin, pass, raiseFloor, hasFloor } = await start();
  await raiseFloor();
  // So the slow transaction's nextval writes no log, and it gets no id of its own.
  await pool.query(`select nextval('${SEQUENCE}')`);
  const slow = await begin(first);
  await raiseFloor();
  await slow.query(last);
  await pool.query(insert(2));
  await db.flush();
  expect(await bodies()).toEqual([1, 2]);

  await pass(2);
  expect(await hasFloor()).toBe(true);
});

it.each([
  `select setval('${SEQUENCE}', 1)`,
  `alter sequence ${SEQUENCE} restart`,
  `truncate ${OUTBOX} restart identity`,
  // As a restore does, which brings rows with their ids.
  `truncate ${OUTBOX}`,
  `alter table ${OUTBOX} rename to old; create table ${OUTBOX} (like cairn.old including all)`,
])("the floor ends at once after: %s", async (change) => {
  const { pool, db, dump, bodies, raiseFloor, hasFloor } = await start();
  await raiseFloor();
  expect(await hasFloor()).toBe(true);
  await dump.query("commit");
  await pool.query(`${change}; ${insert(1, "jobs", "0 + 1000")}; ${insert(2, "jobs", "0 + 1001")}`);
  await db.flush();

  expect(await bodies()).toEqual([1, 2]);
});

it("a row that brings an old id of its own is found by the next whole survey", async () => {
  const { pool, bodies, pass, raiseFloor } = await start();
  await raiseFloor();
  await pool.query(insert(1, "jobs", "7"));
  await pass(5);

  expect(await bodies()).toEqual([1]);
});

// tags: slow needs-python needs-pythons
/** Sends of the Python package, and the bodies that it shares with Node. `programs.py` has the programs. */
import { describe, expect, it } from "vitest";
import { flavours } from "../../support/needs/mysql.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { isFull } from "../../support/suite/size.ts";
import { callCairn } from "../cli/cairn.ts";
import { LONG, useDatabase } from "../cli/relay.ts";
import { bodiesIn, newStage } from "./stage.ts";

const newPostgres = useDatabase("postgres");
const newMariadb = useDatabase("mariadb");

const order = {
  id: "18446744073709551617",
  name: "Müller € 😀 \0 \\ :a %s",
  file: "AP8=",
  at: "2030-01-02T03:04:05.006000+00:00",
  day: "2030-01-02",
  price: "0.10",
  token: "00000000-0000-0000-0000-000000000001",
  size: "L",
  lines: [{ item: "tea", count: 2 }],
  place: [0.5, 1],
  stock: { 7: true },
};
const file = Uint8Array.from({ length: 256 }, (_, i) => i);

describe.each(["postgres", ...(isFull ? flavours : [])] as const)("on %s", (kind) => {
  const newDatabase = kind === "postgres" ? newPostgres : useDatabase(kind);
  const pythons = isFull && kind === "postgres" ? (["newest", "oldest"] as const) : (["newest"] as const);

  it.each(pythons)("Node reads the bodies of the %s Python, and the reverse", async (python) => {
    const { cairn, program } = await newStage(await newDatabase(), { library: "django", python });
    const typed = await cairn.queue("typed").declare();
    const files = await cairn.queue("files").declare();

    await program("send_bodies");

    await expect.poll(() => bodiesIn(typed), LONG).toEqual([{ ...order, kind: "new", parent: null }]);
    await expect
      .poll(async () => (await bodiesIn(files)).map((body) => [...(body as Uint8Array)]))
      .toEqual([[...file]]);

    await Promise.all([typed.purge(), files.purge()]);
    await typed.send({ ...order, at: new Date(order.at).toISOString(), price: 0.1, newField: 1 });
    await files.send(file);

    expect(await program("read_bodies")).toEqual(["equal: True", "equal: True"]);
  });

  itInRelease("a migration of Django makes an outbox from the printed SQL", async () => {
    const database = await newDatabase();
    const { program } = await newStage(database, { library: "django", hasRelay: false });
    const { out } = await callCairn(["relay", "--print-sql", kind === "postgres" ? kind : "mysql"], {});

    await program("migrate", { TABLES: out });

    expect(await database.query("select queue from cairn_outbox")).toEqual([{ queue: "orders" }]);
  });
});

it("refuses a wrong body, option or handler with a clear error, and inserts nothing", async () => {
  const database = await newPostgres();
  const { program } = await newStage(database);

  expect(await program("make_mistakes")).toEqual(
    [
      "a dict: the body must be Order, not dict",
      "a field: body.id must be int, and this str is not",
      "a nested field: body.lines[0] lacks the field 'count'",
      "a union: body[2] would arrive as Deposit, and not as Withdrawal",
      "a union of dicts: body[0] would arrive without some of its fields",
      "a union in a set: an item of body would arrive as Size, and not as Colour",
      "a conversion: body.cents would arrive with another value",
      "a class as a dict: body would arrive without some of its fields",
      "a dict as a class: body[0] would arrive as Deposit, and not as dict",
      "NaN: Out of range float",
      "untyped bytes: body['file'] would arrive as a string",
      "an option: a message has no option 'delay': use one of at, delay_seconds",
      "a naive time: at must be a datetime with a time zone",
      "no transaction: a send takes your transaction and a body",
      "a pool: send() needs your transaction's Connection",
      "asend: asend() needs your transaction's AsyncConnection",
      "autocommit: this job would commit without your rows",
      "a setting: a queue has no setting 'retries'",
      "a type: a body can't have the type",
      "a queue twice: this app has the queue typed already",
      "an async handler: the handler must be a function that is not async",
      "a handler without tx: the handler of anything must take (job, tx)",
      "a second handler: the queue orders has a handler already",
      "no threads: concurrency must be an integer from 1 to 500",
      "no handler: the app has no handler",
    ].map((start) => expect.stringContaining(start)),
  );
  expect(await database.query("select from cairn_outbox")).toEqual([]);
});

it("SQLAlchemy's session takes its locks before a send with a group or a key, so that jobs follow their commits", async () => {
  const { program } = await newStage(await newPostgres(), { library: "sqlalchemy" });

  expect(await program("send_after_changes")).toEqual(["0", "2", "3"]);
});

it("concurrent sends in one AsyncSession pass neither its flush nor its rollback", async () => {
  const database = await newPostgres();
  const { orders, program } = await newStage(database, { library: "sqlalchemy" });
  await database.query("create table notes (note text)");
  await orders.declare();
  expect(await program("send_gathered")).toEqual([
    expect.stringContaining("str"),
    expect.stringContaining("await each"),
  ]);
  await expect.poll(() => bodiesIn(orders), LONG).toEqual(["tea"]);
});

it("refuses a send of SQLAlchemy 1.4 outside a transaction, where each statement commits", async () => {
  const { orders, program } = await newStage(await newPostgres(), { library: "sqlalchemy", python: "debian" });
  await orders.declare();
  await program("send_with_autocommit");
  await expect.poll(() => bodiesIn(orders), LONG).toEqual(["tea", "tea"]);
});

itInRelease("refuses a send through aiomysql with autocommit, which older adapters of SQLAlchemy hide", async () => {
  const { orders, program } = await newStage(await newMariadb(), { library: "pymysql", python: "debian" });
  await orders.declare();
  await program("send_through_aiomysql");
  await expect.poll(() => bodiesIn(orders), LONG).toEqual(["tea"]);
});

it.each(isFull ? (["newest", "lts"] as const) : (["newest"] as const))(
  "refuses a model of the %s Pydantic that would not arrive as it was sent",
  async (python) => {
    const { program } = await newStage(await newPostgres(), { python });
    expect(await program("send_changing_models")).toEqual([
      "sent",
      "body.change would arrive as Deposit, and not as Gift",
      "body.change would arrive as Deposit, and not as Withdrawal",
      "body.hidden would arrive with another value",
      // Pydantic 1 has no such alias.
      python === "lts" ? "sent" : "body.renamed would arrive with another value",
    ]);
  },
);

it("warns once of sends from Django's on_commit, which a crash would lose", async () => {
  const { program } = await newStage(await newPostgres(), { library: "django" });

  expect(await program("send_on_commit")).toEqual(["committing", expect.stringContaining("sent from on_commit")]);
});

itInRelease.each(["sqlalchemy", "psycopg", "django"] as const)(
  "an async send of %s commits with its transaction, into the relay's schema, whatever its name",
  async (library) => {
    const schema = '5% "off" :name';
    const { program, worker, expectHandled, rows } = await newStage(await newPostgres(), { library, schema });
    worker();

    await program("send_async");

    await expect.poll(rows, LONG).not.toEqual([]);
    await expectHandled("tea");
  },
);

itInRelease.each(["newest", "lts"] as const)("the %s Pydantic writes and checks a body", async (python) => {
  const { orders, program, failed } = await newStage(await newPostgres(), { python });
  await orders.send({ due: "2030-01-02", totalCents: 0 });

  expect((await program("use_pydantic")).at(-1)).toBe('equal: True {"due": "2030-01-02", "totalCents": 5}');

  expect(Object.values(await failed())).toEqual([expect.stringContaining("the body can't be read")]);
});

itInRelease("a sender gets a job's value, error and progress, and cancels it", async () => {
  const { program, worker, expectHandled } = await newStage(await newPostgres());
  worker({ handler: { keep_results: true, lease_seconds: 9 } });

  expect(await program("follow_jobs")).toEqual([
    expect.stringContaining("state='done', value={'total': '18446744073709551616', 'file': '/w=='}"),
    expect.stringContaining("state='failed', value=None, reason='no such item: 😀'"),
    expect.stringMatching(/state='pending'.* progress={'page': 1}/),
    "cancelled none unknown",
  ]);
  await expectHandled("answer");
});

itInRelease("a handler's span has its sender's as its parent", async () => {
  const { program } = await newStage(await newPostgres());
  expect(await program("trace")).toEqual(["process orders True"]);
});

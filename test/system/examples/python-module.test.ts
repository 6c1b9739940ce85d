// tags: nightly needs-python
/** `send` and `consume` of the Python package. `python.test.ts` has the kills, and `python/tests/` the rest of the package. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { messageBody } from "../../../shared/api/requests/messages.ts";
import { clientOf } from "../../support/http/client.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { bodiesOf, browseAll } from "../../support/steps/moves.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { isFull } from "../../support/suite/size.ts";
import { type Database, LONG, run, startRelay, untilSaid, useDatabase } from "../cli/relay.ts";

const example = join(import.meta.dirname, "../../../examples/python");
const ALL = "a".repeat(32);
const CONSUMER = "c".repeat(32);
const RELAY = "r".repeat(32);

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "cairn-python-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** A service with a running relay. Python has the scopes or the right that the README names. */
async function setUp(database: Database, library: string, schema = "") {
  const tokenFile = join(newFolder(), "tokens");
  const rights = library === "django" ? "scopes=receive,transact" : "name=shop receive=orders";
  writeFileSync(tokenFile, `${ALL}\n${CONSUMER} ${rights}\n${RELAY} name=relay send=*\n`, { mode: 0o600 });
  const service = await startCairn({ tokenFile });
  onTestFinished(service.stop);
  const cairn = new Cairn({ url: service.url, token: ALL });
  const c = clientOf((path, init) =>
    fetch(service.url + path, { ...init, headers: { ...init?.headers, authorization: `Bearer ${ALL}` } }),
  );
  for (const name of ["orders", "receipts", "later"]) await cairn.queue(name).create();
  await database.query("create table shop_order (id serial primary key, item varchar(100))");
  const ofRelay = { DATABASE_URL: database.url, CAIRN_URL: service.url, CAIRN_TOKEN: RELAY };
  const relay = startRelay(ofRelay, "--recover-seconds", "600", ...(schema ? ["--schema", schema] : []));
  await untilSaid(relay, "Cairn relays from");
  const table = (name: string) => (schema ? `${schema}.${name}` : name);
  const session = async () => {
    const [row] = await database.query(`select id from ${table("cairn_databases")}`);
    return (await c.call("GET", `/sessions/db-${row?.id}`)).body;
  };
  await expect.poll(session, LONG).toHaveProperty("epoch");
  const env = { ...ofRelay, CAIRN_TOKEN: CONSUMER, CAIRN_SCHEMA: schema, PYTHONPATH: example };
  const python = (args: readonly string[], more = {}) =>
    run("/usr/bin/python3", ["-B", join(import.meta.dirname, "application.py"), library, ...args], { ...env, ...more });
  const rows = async () => (await database.query("select item from shop_order")).map(({ item }) => item).sort();
  const outbox = () => database.query(`select id from ${table("cairn_outbox")}`);

  /** Waits until `orders` is empty, and checks that each of these items has one row and one receipt. */
  const expectHandled = async (...items: string[]) => {
    const left = async () => {
      const { available, leased, held, delayed = 0, retrying = 0 } = await cairn.queue("orders").stats();
      return available + leased + held + delayed + retrying;
    };
    await expect.poll(left, LONG).toBe(0);
    await expect.poll(outbox, LONG).toEqual([]);
    expect(await rows()).toEqual(items.sort());
    await expect
      .poll(async () => (await bodiesOf(c, "receipts")).map((body) => JSON.parse(body)).sort())
      .toEqual(items);
  };
  return { c, orders: cairn.queue("orders"), python, rows, outbox, expectHandled };
}

const newPostgres = useDatabase("postgres");

describe.each(["postgres", ...flavours.slice(0, isFull ? 1 : 0)] as const)("on %s", (kind) => {
  const newDatabase = kind === "postgres" ? newPostgres : useDatabase(kind);

  const libraries = isFull ? ["django", "sqlalchemy"] : ["sqlalchemy"];

  it.each(libraries)("%s sends with its transaction, and handles each message once", async (library) => {
    const database = await newDatabase();
    const { c, orders, python, rows, expectHandled } = await setUp(
      database,
      library,
      library === "django" ? "" : "cairn",
    );

    expect(await python(["send"]).ended).toBe(0);

    expect(await rows()).toEqual(["tea"]);
    const [id, at] = ["00000000-0000-0000-0000-000000000001", "2030-01-02T03:04:05.000006+00:00"];
    await expect.poll(() => browseAll(c, "orders")).toMatchObject([{ group: "7", messageId: id, headers: { at } }]);
    expect((await bodiesOf(c, "orders")).map((body) => JSON.parse(body))).toEqual([
      { id, price: "0.10", at, day: "2030-01-02", name: "Müller € 😀 :a %s" },
    ]);
    const delayed = { delaySeconds: expect.toSatisfy((seconds) => seconds > 300 && seconds <= 600) };
    await expect
      .poll(async () => (await c.browse("later", { state: "delayed" })).body.messages)
      .toMatchObject([
        { ...delayed, ttlSeconds: 60, key: "7", tenant: "3" },
        { ...delayed, deduplicationId: "two" },
      ]);

    await orders.purge();
    await database.query("delete from shop_order");
    const failing = ["raise", "rollback", "commit", "coroutine", "silent rollback"];
    for (const item of ["tea", "savepoint", ...failing]) await orders.send(item);
    if (library === "sqlalchemy") {
      const autocommitting = python(["consume", "600"], { ENGINE: '{"isolation_level":"AUTOCOMMIT"}' });
      await untilSaid(autocommitting, "no transaction began");
      await autocommitting.kill();
    }
    const consumer = python(["consume", "600"]);

    await expectHandled("tea", "savepoint", ...failing);
    expect(consumer.output().match(/^handling message/gm)).toHaveLength(failing.length);
    const reason =
      /^ValueError\('no paper'\)\ncaused by OSError: https:\/\/printer\.example is empty\n +at .*application\.py:\d+/;
    await expect
      .poll(() => Array.fromAsync(orders.runs({ text: "no paper" })))
      .toMatchObject([{ reason: expect.stringMatching(reason) }]);
  });
});

itInRelease(
  "refuses before the commit what the relay would set aside after it, and takes each field of a row",
  async () => {
    const { c, python, outbox } = await setUp(await newPostgres(), "sqlalchemy");
    const text = "😀".repeat(255);
    const most = {
      ...{ group: text, deduplicationId: text, messageId: text, correlationId: text, replyTo: text, contentType: text },
      ...{ delaySeconds: 0, ttlSeconds: 315_360_000, priority: 9, deliveryMode: "persistent", bodyEncoding: "utf8" },
      headers: { a: "é".repeat(8_188) },
    };
    expect([...Object.keys(most), "body", "key", "tenant", "maxPerTenant", "cohort", "at"].sort()).toEqual(
      Object.keys(messageBody.shape).sort(),
    );
    const wrong = [
      { delay: 5 },
      { cohort: "c" },
      { delay_seconds: 1, delaySeconds: 1 },
      ...[{ key: "" }, { key: "a", deduplication_id: "b" }, { key: "a", delivery_mode: "transient" }],
      ...[{ tenant: "" }, { tenant: "a", group: "g" }, { max_per_tenant: 1 }, { tenant: "a", max_per_tenant: 1_001 }],
      ...[-1, "5", true, 315_360_001].map((delay_seconds) => ({ delay_seconds })),
      ...["", `${text}x`, "x".repeat(256), "\ud800", 1.5, ["a"]].map((group) => ({ group })),
      ...[{ a: {} }, ["a"], { a: "\ud800" }, { a: "é".repeat(8_189) }].map((headers) => ({ headers })),
      ...[{ ttl_seconds: 0 }, { priority: 10 }, { priority: 1.5 }, { delivery_mode: "x" }, { body_encoding: "base64" }],
    ];
    const sends = [["orders", most], ["a b", {}], ["..", {}], ...wrong.map((options) => ["orders", options])];

    const program = python(["try", JSON.stringify({ ...sends })]);

    expect(await program.ended).toBe(0);
    const lines = program.output().trimEnd().split("\n");
    expect(lines.filter((line) => !/: (Type|Value|Runtime)Error: /.test(line))).toEqual([
      "0: done",
      "a connection: done",
    ]);
    expect(lines[3]).toMatch(/no option 'delay': use one of .*delay_seconds/);
    await expect.poll(outbox, LONG).toEqual([]);
    await expect.poll(async () => (await bodiesOf(c, "orders")).sort()).toEqual(['"0"', '"a connection"']);
  },
);

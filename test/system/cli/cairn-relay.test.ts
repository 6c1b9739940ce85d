// tags: nightly

import { describe, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { unique } from "../../support/names.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { useService } from "../../support/service.ts";
import { isFull } from "../../support/suite/size.ts";
import { callCairn, runCairn } from "./cairn.ts";
import { gateTo, LONG, PASSWORD, startRelay, untilSaid, useDatabase } from "./relay.ts";

const service = useService();
const other = await useHttpApi();

describe.each(["postgres", ...flavours.slice(0, isFull ? undefined : 1)] as const)("on %s", (kind) => {
  const newDatabase = useDatabase(kind);

  async function shop() {
    const database = await newDatabase();
    const queue = new Cairn({ url: service.baseUrl }).queue(unique("orders"));
    await queue.declare();
    const env = { DATABASE_URL: database.url, CAIRN_URL: service.baseUrl };
    const bodies = async () => {
      const response = await fetch(`${service.baseUrl}/queues/${queue.name}/messages`);
      return ((await response.json()) as { messages: { body: string }[] }).messages.map(({ body }) => body);
    };
    return {
      database,
      queue,
      env,
      cairn: (...args: string[]) => callCairn(["relay", ...args], env),
      insert: (body: string, options = "{}") =>
        database.query(
          `insert into cairn_outbox (queue, body, options) values ('${queue.name}', '${body}', '${options}')`,
        ),
      arrived: (...wanted: string[]) => expect.poll(bodies, LONG).toEqual(wanted),
    };
  }

  it("waits for both sides at its start, survives their outages, and stops during one", async () => {
    const { env, insert, arrived } = await shop();
    const [toDatabase, toCairn] = [await gateTo(env.DATABASE_URL), await gateTo(env.CAIRN_URL)];
    toDatabase.close();
    toCairn.close();
    const relay = startRelay({}, "--database", toDatabase.url, "--url", toCairn.url);
    await untilSaid(relay, /cannot use \w+:\/\/127.0.0.1:\d+\/shop\d+: .* Trying again/);
    toDatabase.open();
    await untilSaid(relay, "Cairn relays from");
    await untilSaid(relay, "no answer from");
    await insert("1");
    toCairn.open();
    await arrived("1");

    const during = async (gate: typeof toCairn, body: string) => {
      const said = relay.output().length;
      gate.close();
      await insert(body);
      await expect.poll(() => relay.output().length, LONG).toBeGreaterThan(said);
    };
    await during(toDatabase, "2");
    toDatabase.open();
    await arrived("1", "2");
    await during(toCairn, "3");
    toCairn.open();
    await arrived("1", "2", "3");

    await during(toDatabase, "4");
    expect(await relay.kill("SIGTERM")).toBe(0);
    expect(relay.output()).not.toContain(PASSWORD);
  });

  it("while idle, calls Cairn only for its recovery, and finds a row that commits behind one that is set aside", async () => {
    const { database, queue, env, cairn, insert, arrived } = await shop();
    await database.query((await cairn("--print-sql")).out);
    const [toDatabase, toCairn] = [await gateTo(env.DATABASE_URL), await gateTo(env.CAIRN_URL)];
    await insert("1");
    await insert("wrong", '{"colour":"red"}');
    const pace = ["--poll-ms", "10", "--recover-seconds", "3600"];
    const relay = startRelay({ DATABASE_URL: toDatabase.url, CAIRN_URL: toCairn.url }, ...pace);
    await untilSaid(
      relay,
      /row 2 of the outbox.* until you run `cairn relay resolve`: a message has no field "colour"/,
    );
    await arrived("1");
    await expect.poll(() => toCairn.sent, LONG).toContain("GET /dtx?");
    const polls = async (count: number) => {
      toDatabase.sent = "";
      await expect.poll(() => toDatabase.sent.match(/max\(id\)/gi)?.length ?? 0, LONG).toBeGreaterThan(count);
    };
    await expect
      .poll(async () => {
        toCairn.sent = "";
        await polls(150);
        // A claim looks past the row once a second, and changes nothing.
        return [toCairn.sent, /insert|delete/i.test(toDatabase.sent)];
      }, LONG)
      .toEqual(["", false]);

    const override = kind === "postgres" ? "overriding system value" : "";
    await database.query(`insert into cairn_outbox (id, queue, body) ${override} values (1, '${queue.name}', 'late')`);
    await arrived("1", "late");
    expect(await relay.kill("SIGINT")).toBe(0);
  });

  it("leads an operator through a restore, and the rows that it sets aside", async () => {
    const { database, env, cairn, insert, arrived } = await shop();
    expect(await cairn("status")).toMatchObject({ code: 1, err: expect.stringContaining("cairn relay --print-sql") });
    const first = startRelay(env);
    await untilSaid(first, "Cairn relays from");
    await insert("0");
    await arrived("0");
    await first.kill("SIGTERM");
    await database.query("update cairn_databases set turn = 0");
    for (const body of ["a", "b", "c"]) await insert(body);

    const relay = startRelay(env);
    await untilSaid(relay, /another copy .* run `cairn database resume .* run `cairn database adopt /);
    const stopped = expect.stringMatching(/another copy .* run `cairn database resume /);
    expect(JSON.parse((await cairn("status", "--json")).out)).toMatchObject({ waiting: 3, setAside: 0, stopped });
    expect(await cairn("status")).toMatchObject({ code: 2, out: stopped });
    expect(await callCairn(["database", "resume"], env)).toMatchObject({
      code: 2,
      out: expect.stringMatching(/Set aside: 3.* 2 3 4 +it may have been sent before `cairn database resume`/s),
    });
    expect(await cairn("resolve", "delete", "2", "99")).toMatchObject({
      code: 1,
      out: "Rows deleted: 1\n",
      err: expect.stringContaining("for 1 of these ids"),
    });
    expect(await cairn("resolve", "send", "--all")).toMatchObject({ code: 0 });
    await insert("d");
    await arrived("0", "b", "c", "d");
  });

  it("has a status that names another store's outbox, and needs no answer from Cairn", async () => {
    const { database, env, cairn, insert, arrived } = await shop();
    await database.query((await cairn("--print-sql")).out);
    const statusAt = (CAIRN_URL: string) => callCairn(["relay", "status"], { ...env, CAIRN_URL });
    // This must not give the new outbox to the other store.
    expect(await statusAt(other.baseUrl)).toMatchObject({ code: 0 });
    await insert("1");
    const relay = startRelay(env);
    await arrived("1");
    await relay.kill("SIGTERM");

    expect(await statusAt(other.baseUrl)).toMatchObject({
      code: 2,
      out: expect.stringMatching(/No row is handed over, because the outbox belongs to .* run `cairn database resume /),
    });
    expect(await statusAt(service.baseUrl)).toMatchObject({ code: 0, out: "Waiting: 0. Set aside: 0.\n" });
    const gate = await gateTo(service.baseUrl);
    gate.close();
    expect(await statusAt(gate.url)).toMatchObject({ code: 0, out: "Waiting: 0. Set aside: 0.\n" });
  });

  it("sends the guide's row", async () => {
    const { database, queue, env, arrived } = await shop();
    await untilSaid(startRelay(env, ...(kind === "postgres" ? [] : ["--schema", "cairn"])), "Cairn relays from");
    const [sql] = blocks(page("docs/guides/other-languages.md")).filter(({ language }) => language === "sql");
    await database.query(String(sql?.lines.join("\n").replace("payments", queue.name)));

    await arrived('{"order":17}');
  });

  it("takes a URL of JDBC", async () => {
    const { database, cairn } = await shop();
    await database.query((await cairn("--print-sql")).out);
    const { protocol, username, host, pathname } = new URL(database.url);
    const jdbc = `jdbc:${protocol}//${host}${pathname}?user=${username}&password=${PASSWORD}&allowPublicKeyRetrieval=true`;
    const relay = startRelay({ DATABASE_URL: jdbc, CAIRN_URL: service.baseUrl });
    await untilSaid(relay, "Cairn relays from");
  });

  it("says how to repair a wrong password or a wrong schema", async () => {
    const { env, cairn } = await shop();
    expect((await cairn("status", "--schema", "other")).err).toMatch(/check --schema.*--print-sql --schema other`/);
    // The tests' PostgreSQL takes any password.
    if (kind === "postgres") return;
    const { code, err } = await runCairn(["relay"], { ...env, DATABASE_URL: env.DATABASE_URL.replace(PASSWORD, "x") });

    expect([code, err]).toEqual([
      1,
      expect.stringContaining(kind === "mysql" ? 'add ?ssl={"verifyIdentity":true}' : "Access denied"),
    ]);
  });

  it("ends with an error that waiting would not cure", async () => {
    const { env } = await shop();
    const { code, err } = await runCairn(["relay"], { ...env, DATABASE_URL: `${env.DATABASE_URL}_missing` });

    expect([code, err]).toEqual([1, expect.stringMatching(/^cairn: .*database.*_missing.*\n$/)]);
  });
});

it.each([
  [["--databse=postgres://shop:hunter2@127.0.0.1/shop"], "unknown option"],
  [["postgres://shop:hunter2@127.0.0.1/shop"], "too many arguments"],
  [["--database", "postgres://127.0.0.1/shop", "--url", "postgres://shop:hunter2/x@127.0.0.1"], "or https://, not"],
  [["--database", "postgres://shop:hunter2/x@127.0.0.1/shop"], "USER:PASSWORD@HOST:PORT/DATABASE"],
  [["resolve", "delete"], "either the ids of the rows, or --all"],
])("refuses %j, and repeats no password", async (args, advice) => {
  const { code, out, err } = await callCairn(["relay", ...args]);

  expect([code, out, err]).toEqual([1, "", expect.stringContaining(advice)]);
  expect(err).not.toContain(PASSWORD);
});

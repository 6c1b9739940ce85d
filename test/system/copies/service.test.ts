// tags: nightly
/** A copy of an application's database meets the service of its original. */
import mysql from "mysql2/promise";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withMysql } from "../../../client/src/mysql.ts";
import { startCairn } from "../../../local/index.ts";
import { startMysql } from "../../support/servers/mysql.ts";
import { callCairn } from "../cli/cairn.ts";
import { startRelay, untilSaid } from "../cli/relay.ts";
import { startRelaying } from "../cli/relaying-service.ts";
import { sqlAt, useDatabase } from "../postgres/rig.ts";
import {
  adopt,
  at,
  BOTH_COMMANDS,
  dumpInto,
  expectHeld,
  expectWork,
  KINDS,
  leaveMails,
  openShop,
  runAs,
  SUCCESS,
  say,
} from "./rig.ts";

const server = await useDatabase();

beforeEach(() => runAs(undefined));

let services = 0;
let databases = 0;

/** Its store lasts, as that of production does. */
async function newService(): Promise<string> {
  const service = await startCairn({ database: server.url, table: `store${++services}`, log() {} });
  onTestFinished(service.stop);
  return service.url;
}

async function newDatabase(name = `shop${++databases}`): Promise<string> {
  await server.sql(`create database ${name}`);
  return at(server.url, { pathname: name });
}

describe.each(KINDS)("PostgreSQL, with the name $name and the jobs $waiting", ({ name, other, waiting }) => {
  beforeEach(() => runAs(name));

  it("a preview takes no job of production, and sends it none, before and after `adopt`", async () => {
    const [production, preview, service] = [await newDatabase(), await newDatabase(), await newService()];
    await leaveMails(production, waiting, { service });
    await dumpInto(production, preview);
    runAs(other);
    const own = await newService();
    await expectHeld(preview, { service });
    await expectHeld(preview, { service: own });
    const shop = await openShop(preview, { service, retryForMs: 0 });
    await expect(
      shop.mails.declare({ push: { target: { url: "http://127.0.0.1:1/hook", secret: "shop" } } }),
    ).rejects.toThrow(BOTH_COMMANDS);
    await shop.stop();
    expect(await callCairn(["relay", "status", "--database", preview, "--url", service])).toMatchObject({
      code: 2,
      out: expect.stringMatching(BOTH_COMMANDS),
    });

    expect((await adopt(production)).code).toBe(1);
    for (const _ of ["once", "again"]) expect(await adopt(preview)).toMatchObject(SUCCESS);
    await expectWork(preview, [], { service: own });
    const stray = await openShop(preview, { service, retryForMs: 0 });
    await expect(stray.mails.send("plain")).rejects.toThrow("Give it a service of its own");
    await stray.stop();
    runAs(name);
    await expectWork(production, waiting, { service });
  });

  it("is held behind its store, and by another store, until `resume`, which otherwise sets nothing aside", async () => {
    const [url, first, second] = [await newDatabase(), await newService(), await newService()];
    await leaveMails(url, waiting, { service: first });
    await sqlAt(url, "update cairn.cairn_databases set turn = 0");
    const expectCure = async (service: string, reason: RegExp, left: readonly string[]) => {
      const shop = await openShop(url, { service });
      await shop.send("held");
      await expect(shop.db.flush()).rejects.toThrow(reason);
      await shop.stop();
      expect((await say("resume", url, "--url", service)).out).toContain("Waiting: 0. Set aside: 1.");
      await callCairn(["relay", "resolve", "send", "--all", "--database", url, "--url", service]);
      await sqlAt(url, `insert into cairn.cairn_outbox (queue, body) values ('mails', '"later"')`);
      expect((await say("resume", url, "--url", service)).out).toContain("Set aside: 0.");
      await expectWork(url, [...left, "held", "later"], { service });
    };

    await expectCure(first, /gone back in time.*cairn database resume/, waiting);
    await expectCure(second, /another Cairn store.*cairn database resume/, []);
  });
});

describe("PostgreSQL", () => {
  it("the clones of a test's template share a service without a command", async () => {
    vi.stubEnv("NODE_ENV", "test");
    const service = await newService();
    await expectWork(await newDatabase("pattern"), [], { service });
    for (const name of ["first", "second"]) {
      await server.sql(`create database ${name} template pattern`);
      await expectWork(at(server.url, { pathname: name }), [], { service });
    }
  });

  it("`resume` gives the outbox to no other service that only CAIRN_URL names", async () => {
    const [url, service, other] = [await newDatabase(), await newService(), await newService()];
    await leaveMails(url, [], { service });
    await sqlAt(url, `insert into cairn.cairn_outbox (queue, body) values ('mails', '"waiting"')`);
    const resume = (CAIRN_URL: string) => callCairn(["database", "resume", "--database", url], { CAIRN_URL });

    expect(await resume(other)).toMatchObject({ code: 1, err: expect.stringContaining("check CAIRN_URL") });
    expect(await resume(service)).toMatchObject(SUCCESS);
    await expectWork(url, ["waiting"], { service });
  });

  it("`resume` leaves no note of its own address, at which a copy would pass for the original", async () => {
    const [url, service] = [await newDatabase(), await newService()];
    await leaveMails(url, [], { service });
    const setAddresses = `jsonb_set(home::jsonb, '{addresses}', '["production:5432"]')::text`;
    await sqlAt(url, `update cairn.cairn_databases set home = ${setAddresses}`);

    expect(await say("resume", url, "--url", service)).toMatchObject(SUCCESS);
    // As in a copy of the disk, which is reached at the command's address.
    await sqlAt(url, `update cairn.cairn_databases set home = jsonb_set(home::jsonb, '{server}', '"another"')::text`);
    await expectHeld(url, { service });
  });

  it("a relay hands over no row of a copy", async () => {
    const [production, copy] = [await newDatabase(), await newDatabase()];
    const insert = (body: number) => `insert into cairn.cairn_outbox (queue, body) values ('orders', '${body}')`;
    const service = await startRelaying([production]);
    await service.said("Cairn relays from");
    await sqlAt(production, insert(1));
    await service.arrived("1");
    await dumpInto(production, copy);
    await sqlAt(copy, insert(2));
    await untilSaid(startRelay({ DATABASE_URL: copy, CAIRN_URL: service.baseUrl }), BOTH_COMMANDS);
    await sqlAt(production, insert(3));
    await service.arrived("1", "3");
  });
});

describe.each(["mariadb", "mysql"] as const)("%s", (flavour) => {
  const connect = (uri: string) => {
    const pool = mysql.createPool({ uri });
    onTestFinished(() => pool.end());
    return pool;
  };

  /** With the statements of mysqldump, which the server's packages lack. */
  const dump = async (from: string, to: string) => {
    const [source, target] = [connect(from), connect(to)];
    const rowsOf = async (sql: string) =>
      (await source.query<string[][] & mysql.RowDataPacket[]>({ sql, rowsAsArray: true }))[0];
    for (const [table] of await rowsOf("show tables")) {
      await target.query(String((await rowsOf(`show create table ${table}`))[0]?.[1]));
      for (const row of await rowsOf(`select * from ${table}`))
        await target.query(`insert into ${table} values (?)`, [row]);
    }
  };

  const open = async (uri: string, url: string) => {
    const cairn = new Cairn({ url, retryForMs: 0 });
    const db = await withMysql(cairn, connect(uri), { onError() {} });
    const stop = () => cairn.stop({ withinMs: 1_000 }).catch(() => {});
    onTestFinished(stop);
    const mails = await cairn.queue<string>("mails").declare();
    const send = (body: string) => db.transaction((tx) => tx.send(mails, body)).then(() => db.flush());
    return {
      send,
      stop,
      mails,
      waiting: async () => (await Array.fromAsync(mails.messages())).map(({ body }) => body),
    };
  };

  it("holds a dump under another name or on another server, but not the original after a restart, nor a move with a name", async () => {
    const [first, second, service] = await Promise.all([startMysql(flavour), startMysql(flavour), newService()]);
    for (const { stop } of [first, second]) onTestFinished(stop);
    const production = await open(first.url, service);
    await production.send("for Ann");
    await production.stop();
    await connect(first.url).query("create database staging");
    const staging = at(first.url, { pathname: "staging" });
    for (const url of [staging, second.url]) {
      await dump(first.url, url);
      const copy = await open(url, service);
      await expect(copy.send("from the copy")).rejects.toThrow(BOTH_COMMANDS);
      await expect(copy.mails.send("plain")).rejects.toThrow(BOTH_COMMANDS);
      await copy.stop();
    }
    for (const _ of ["once", "again"]) expect(await adopt(staging)).toMatchObject(SUCCESS);
    const adopted = await open(staging, await newService());
    await adopted.send("own");
    expect(await adopted.waiting()).toEqual(["own"]);
    await adopted.stop();

    await first.restart();
    await connect(first.url).query("optimize table cairn_databases");
    expect((await adopt(first.url)).code).toBe(1);
    const restarted = await open(first.url, service);
    await restarted.send("after the restart");
    await restarted.stop();

    expect((await say("resume", second.url, "--url", service)).out).toContain("Set aside: 1.");
    await callCairn(["relay", "resolve", "delete", "--all", "--database", second.url, "--url", service]);
    const moved = await open(second.url, service);
    await moved.send("after the move");
    expect(await moved.waiting()).toEqual(["for Ann", "after the restart", "after the move"]);
    await moved.stop();

    runAs("production");
    expect(await say("resume", second.url, "--url", service)).toMatchObject(SUCCESS);
    await connect(first.url).query("create database green");
    const green = at(first.url, { pathname: "green" });
    await dump(second.url, green);
    runAs("staging");
    const stray = await open(second.url, service);
    await expect(stray.mails.send("plain")).rejects.toThrow('the environment "production", not to "staging"');
    await stray.stop();
    runAs("production");
    const named = await open(green, service);
    await named.send("with a name");
    expect(await named.waiting()).toContain("with a name");
  });
});

// tags: nightly
/** A copy of an application's database meets the service of its original. */
import mysql from "mysql2/promise";
import { describe, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withMysql } from "../../../client/src/mysql.ts";
import { startCairn } from "../../../local/index.ts";
import { startMysql } from "../../support/servers/mysql.ts";
import { callCairn } from "../cli/cairn.ts";
import { startRelay, untilSaid } from "../cli/relay.ts";
import { startRelaying } from "../cli/relaying-service.ts";
import { sqlAt, useDatabase } from "../postgres/rig.ts";
import { at, BOTH_COMMANDS, dumpInto, expectHeld, expectWork, leaveMail, newMachine, openShop, say } from "./rig.ts";

const server = await useDatabase();

let services = 0;

/** Its store lasts, as that of production does. */
async function newService(): Promise<string> {
  const service = await startCairn({ database: server.url, table: `store${++services}`, log() {} });
  onTestFinished(service.stop);
  return service.url;
}

async function newDatabase(name: string): Promise<string> {
  await server.sql(`create database ${name}`);
  return at(server.url, { pathname: name });
}

describe("PostgreSQL", () => {
  it("a preview takes no job of production, and sends it none, before and after `adopt`", async () => {
    const [production, preview, service] = [await newDatabase("a"), await newDatabase("b"), await newService()];
    await leaveMail(production, "for Ann", { service });
    await dumpInto(production, preview);
    await expectHeld(preview, { service });
    const shop = await openShop(preview, { service, retryForMs: 0 });
    await expect(
      shop.mails.declare({ push: { target: { url: "http://127.0.0.1:1/hook", secret: "shop" } } }),
    ).rejects.toThrow(BOTH_COMMANDS);
    await shop.stop();
    expect(await callCairn(["relay", "status", "--database", preview, "--url", service])).toMatchObject({
      code: 2,
      out: expect.stringMatching(BOTH_COMMANDS),
    });

    expect((await say("adopt", production)).code).toBe(1);
    expect(await say("adopt", preview)).toMatchObject({ code: 0, err: "" });
    await expectWork(preview, [], { service: await newService() });
    await expectHeld(preview, { service });
    await expectWork(production, ["for Ann"], { service });
  });

  it("a copy of the disk is held, and after `resume` it is the original", async () => {
    const [machine, service] = [await newMachine(), await newService()];
    await machine.create("old");
    const old = await machine.start("old");
    await leaveMail(old.url, "for Ann", { service });
    await old.stop();
    await machine.exec("cp", "-R", "old", "new");
    const { url } = await machine.start("new");
    await expectHeld(url, { service });

    expect((await say("resume", url, "--url", service)).out).toContain("Waiting: 0. Set aside: 1.");
    await callCairn(["relay", "resolve", "send", "--all", "--database", url, "--url", service]);
    await expectWork(url, ["for Ann", "from the copy"], { service });
  });

  it("the copies of a test's template share a temporary service without a command", async () => {
    const { url: service, stop } = await startCairn({ log() {} });
    onTestFinished(stop);
    await expectWork(await newDatabase("pattern"), [], { service });
    for (const name of ["first", "second"]) {
      await server.sql(`create database ${name} template pattern`);
      await expectWork(at(server.url, { pathname: name }), [], { service });
    }
  });

  it("a relay hands over no row of a copy", async () => {
    const [production, copy] = [await newDatabase("c"), await newDatabase("d")];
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

  it("holds a dump under another name or on another server, but not the original after a restart", async () => {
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
    expect(await say("adopt", staging)).toMatchObject({ code: 0, err: "" });
    const adopted = await open(staging, await newService());
    await adopted.send("own");
    expect(await adopted.waiting()).toEqual(["own"]);
    await adopted.stop();

    await first.restart();
    await connect(first.url).query("optimize table cairn_databases");
    expect((await say("adopt", first.url)).code).toBe(1);
    const restarted = await open(first.url, service);
    await restarted.send("after the restart");
    await restarted.stop();

    expect((await say("resume", second.url, "--url", service)).out).toContain("Set aside: 1.");
    await callCairn(["relay", "resolve", "delete", "--all", "--database", second.url, "--url", service]);
    const moved = await open(second.url, service);
    await moved.send("after the move");
    expect(await moved.waiting()).toEqual(["for Ann", "after the restart", "after the move"]);
  });
});

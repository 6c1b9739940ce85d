// tags: nightly needs-pgbouncer
/** What happens to a database's server in its life. Each server has a production of each kind. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { gunzipSync } from "node:zlib";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { messageOf } from "../../../client/src/errors.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { type OpenOptions, startCairn } from "../../../local/index.ts";
import { watchWarnings } from "../../client/support/watch-warnings.ts";
import { startPgbouncer } from "../../support/servers/postgres.ts";
import { timesOf } from "../../support/suite/size.ts";
import { callCairn } from "../cli/cairn.ts";
import { sqlAt, useDatabase } from "../postgres/rig.ts";
import { fixture } from "../upgrade/releases.ts";
import {
  adopt,
  at,
  BIN,
  dumpInto,
  expectHeld,
  expectWork,
  KINDS,
  type Kind,
  leaveMails,
  newMachine,
  openShop,
  runAs,
  SUCCESS,
  say,
} from "./rig.ts";

const store = await useDatabase();

beforeEach(() => runAs(undefined));

interface Production extends Kind {
  readonly url: string;
  readonly options: { readonly service?: string };
}

let services = 0;

describe.each(["embedded", "separate"])("with the store %s", (way) => {
  async function newService(): Promise<Production["options"]> {
    if (way === "embedded") return {};
    const service = await startCairn({ database: store.url, table: `store${++services}`, log() {} });
    onTestFinished(service.stop);
    return { service: service.url };
  }

  async function newServer(kinds = KINDS, more: OpenOptions = {}) {
    const machine = await newMachine();
    await machine.create("data");
    const server = await machine.start("data");
    const productions: Production[] = [];
    for (const [i, kind] of kinds.entries()) {
      runAs(kind.name);
      await sqlAt(server.url, `create database shop${i}`);
      const production = { ...kind, url: at(server.url, { pathname: `shop${i}` }), options: await newService() };
      await leaveMails(production.url, kind.waiting, { ...production.options, ...more });
      productions.push(production);
    }
    /** Each production, under its name, and with this change of its URL. */
    const forEach = async (change: Parameters<typeof at>[1], work: (production: Production) => Promise<unknown>) => {
      for (const production of productions) {
        runAs(production.name);
        await work({ ...production, url: at(production.url, change) });
      }
    };
    return { machine, server, productions, forEach };
  }

  async function goesOn({ url, waiting, options }: Production): Promise<void> {
    await expectWork(url, waiting, options);
    await leaveMails(url, waiting, options);
  }

  async function resume({ url, options: { service } }: Production): Promise<void> {
    const flags = service === undefined ? [] : ["--url", service];
    expect((await say("resume", url, ...flags)).out).toContain("counts as the original");
    if (service !== undefined) await callCairn(["relay", "resolve", "send", "--all", "--database", url, ...flags]);
  }

  const BUSY = KINDS.filter(({ name, waiting }) => name === undefined && waiting.length > 0);

  it("goes on after a restart, and at a new host name", async () => {
    const { machine, server, forEach } = await newServer();
    await server.stop();
    await machine.start("data", { port: server.port });
    await forEach({}, goesOn);
    await forEach({ hostname: "127.0.0.2" }, goesOn);
  });

  it("goes on after VACUUM FULL, through a pooler, and under a new name of the database", async () => {
    const { machine, server, forEach } = await newServer(BUSY);
    const { url, port } = server;
    await forEach({}, (production) => sqlAt(production.url, "vacuum full").then(() => goesOn(production)));
    const connection = { host: "127.0.0.1", port, user: "postgres", database: "shop0" };
    const pooler = await startPgbouncer({ connection, stop: server.stop });
    onTestFinished(pooler.stop);
    await forEach({ port: String(pooler.connection.port) }, goesOn);
    await pooler.stop();

    await server.stop();
    await machine.start("data", { port });
    await sqlAt(url, "alter database shop0 rename to shop");
    await forEach({ pathname: "shop" }, goesOn);
  });

  it("goes on through a failover at the same address, and at a new one if it has a name, or after `resume`", async () => {
    const { machine, server, productions, forEach } = await newServer();
    const { url, port } = server;
    await machine.exec(join(BIN, "pg_basebackup"), "-D", "standby", "-d", url, "-R", "--checkpoint=fast", "--no-sync");
    const standby = await machine.start("standby");
    const busy = productions.find(({ name, waiting }) => name === undefined && waiting.length > 0) as Production;
    runAs(undefined);
    const shop = await openShop(busy.url, busy.options);
    await shop.db.recover();
    // An orderly stop waits until the standby has everything.
    await expect.poll(() => sqlAt(url, "select 1 from pg_stat_replication where state = 'streaming'")).toHaveLength(1);
    await server.stop();
    await sqlAt(standby.url, "select pg_promote()");
    await standby.stop();
    const promoted = await machine.start("standby", { port });

    await expect.poll(() => shop.db.recover().then(() => shop.waiting())).toEqual(busy.waiting);
    await shop.stop();
    expect(shop.said.join("\n")).not.toMatch(/copy/);
    await forEach({}, goesOn);

    await promoted.stop();
    const moved = await machine.start("standby");
    await forEach({ port: String(moved.port) }, async (production) => {
      const { url, name, waiting, options } = production;
      const warnings = watchWarnings();
      if (name === undefined) await expectHeld(url, options).then(() => resume(production));
      await expectWork(url, name ? waiting : [...waiting, "from the copy"], options);
      expect(warnings.join().includes("has moved")).toBe(name !== undefined);
    });
  });

  it("holds a copy of the disk at the same address only by its name, and then deletes only with --force", async () => {
    const { machine, server, forEach } = await newServer();
    await server.stop();
    await machine.exec("cp", "-R", "data", "copy");
    await machine.start("copy", { port: server.port });
    await forEach({}, async ({ url, other, waiting, options }) => {
      runAs(other);
      if (other === undefined) return expectWork(url, waiting, options);
      await expectHeld(url, options);
      expect((await adopt(url)).code).toBe(1);
      expect(await adopt(url, "--force")).toMatchObject(SUCCESS);
      const own = await newService();
      await leaveMails(url, ["own"], own);
      expect((await adopt(url, "--force")).out).toContain("nothing was deleted");
      await expectWork(url, ["own"], own);
    });
  });

  it("keeps a group's order through a move by logical replication, which needs no command with a name", async () => {
    const { machine, forEach } = await newServer();
    await machine.create("green");
    const green = await machine.start("green");
    await forEach({}, async (production) => {
      const { url, name, waiting, options } = production;
      const { pathname } = new URL(url);
      const moved = at(green.url, { pathname });
      await sqlAt(green.url, `create database ${pathname.slice(1)}`);
      await dumpInto(url, moved, "--schema-only");
      const insert = `insert into cairn.cairn_outbox (queue, body, options) values ('mails', '"pay"', '{"group":"a"}')`;
      await sqlAt(url, `${insert}; delete from cairn.cairn_outbox; ${insert}; create publication move for all tables`);
      await sqlAt(moved, `create subscription move connection '${url}' publication move`);
      await expect.poll(() => sqlAt(moved, "select from pg_subscription_rel where srsubstate <> 'r'")).toEqual([]);
      await sqlAt(moved, "drop subscription move");

      const shop = await openShop(moved, { ...options, recoverEverySeconds: 0 });
      await sqlAt(moved, insert.replace("pay", "ship"));
      if (name === undefined) {
        await expect(shop.db.flush()).rejects.toThrow("has moved or is a copy");
        await resume({ ...production, url: moved });
      }
      await expect.poll(() => shop.db.flush().then(shop.waiting)).toEqual([...waiting, "pay", "ship"]);
      await shop.stop();
    });
  });

  const newer = process.env.SECOND_POSTGRES_BIN ?? "";

  it.runIf(newer !== "")("goes on after pg_upgrade, and with a name, at a new address too", async () => {
    const { machine, server, forEach } = await newServer();
    await server.stop();
    await machine.create("upgraded", newer, "--no-data-checksums");
    await machine.exec(
      join(newer, "pg_upgrade"),
      ...["-b", BIN, "-d", "data", "-D", "upgraded", "-U", "postgres", "-N"],
    );
    await machine.start("upgraded", { bin: newer, port: server.port });
    await forEach({}, (one) => goesOn(one.name ? { ...one, url: at(one.url, { hostname: "127.0.0.2" }) } : one));
  });

  it("goes on after a move from public to its own schema", async () => {
    const { forEach } = await newServer(BUSY, { schema: "public" });
    await forEach({}, async (production) => {
      const shop = await openShop(production.url, { ...production.options, schema: "public" });
      const advice = await withPostgres(shop.cairn, shop.pool).then(() => "it has started", messageOf);
      await shop.stop();
      await sqlAt(production.url, String(/begin; .* commit;/.exec(advice)?.[0]));
      await goesOn(production);
    });
  });

  const kills = timesOf(2, 2, 100);

  it(`needs no command with a name, through ${kills} kills and moves`, {
    timeout: 60_000 + kills * 10_000,
  }, async () => {
    runAs("production");
    const options = await newService();
    const urlOf = (n: number) => at(store.url, { pathname: `${way}${n}` });
    await store.sql(`create database ${way}0`);
    await sqlAt(urlOf(0), "create table orders (id text)");
    for (let n = 0; n < kills; n++) {
      const program = [join(import.meta.dirname, "seller.ts"), urlOf(n), options.service ?? ""];
      const seller = spawn(process.execPath, program, { stdio: ["ignore", "pipe", "ignore"] });
      const ended = once(seller, "close");
      onTestFinished(() => void seller.kill("SIGKILL"));
      await Promise.race([once(seller.stdout, "data"), ended]);
      // Some kills meet the start, which notes the move.
      await sleep(Math.random() * 600);
      seller.kill("SIGKILL");
      expect(await ended).toEqual([null, "SIGKILL"]);
      await store.sql(`create database ${way}${n + 1} template ${way}${n} strategy file_copy`);
      await store.sql(`drop database ${way}${n}`);
    }

    const shop = await openShop(urlOf(kills), options);
    await shop.db.flush({ withinMs: 60_000 });
    const orders = (await sqlAt(urlOf(kills), "select id from orders")).map(({ id }) => id);
    expect((await shop.waiting()).sort()).toEqual(orders.sort());
    await shop.stop();
  });
});

it("tells the projects behind one pooler apart by their user names", async () => {
  const machine = await newMachine();
  await machine.create("data");
  const server = await machine.start("data");
  await sqlAt(server.url, 'create role "postgres.shop" superuser login; create role "postgres.clone" superuser login');
  const urlOf = (project: string) => server.url.replace("postgres@", `postgres.${project}@`);
  await leaveMails(urlOf("shop"), ["for Ann"]);
  await server.stop();
  await machine.start("data", { port: server.port });

  await expectHeld(urlOf("clone"));
  await expectWork(urlOf("shop"), ["for Ann", "from the copy"]);
});

it("opens the database of 0.10.0 wherever it is, and recognizes its copies from then on", async () => {
  const machine = await newMachine();
  await machine.create("data");
  const { url } = await machine.start("data");
  await sqlAt(url, gunzipSync(fixture("7e63cfae", "store.sql.gz")).toString());
  await sqlAt(url, fixture("7e63cfae", "postgres-of-store.sql").toString());
  const options = { schema: "public" };
  const shop = await openShop(url, options);
  shop.work();
  await shop.send("new");
  await expect.poll(() => shop.mailed).toEqual(["new"]);
  await shop.stop();
  expect(shop.said.join("\n")).not.toMatch(/copy/);

  await sqlAt(url, "create database staging");
  await dumpInto(url, at(url, { pathname: "staging" }));
  await expectHeld(at(url, { pathname: "staging" }), options);
});

// tags: nightly needs-pgbouncer
/** What happens to a healthy database in its life. None of it may look like a copy, while a job waits in each step. */
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { describe, expect, it, onTestFinished } from "vitest";
import { messageOf } from "../../../client/src/errors.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { type OpenOptions, startCairn } from "../../../local/index.ts";
import { startPgbouncer } from "../../support/servers/postgres.ts";
import { sqlAt, useDatabase } from "../postgres/rig.ts";
import { fixture } from "../upgrade/releases.ts";
import { at, BIN, dumpInto, expectHeld, expectWork, leaveMail, newMachine, openShop } from "./rig.ts";

const store = await useDatabase();

describe.each(["embedded", "separate"])("with the store %s", (way) => {
  async function newProduction(more: OpenOptions = {}) {
    const machine = await newMachine();
    await machine.create("data");
    const server = await machine.start("data");
    const service =
      way === "separate"
        ? await startCairn({ database: store.url, table: `store${server.port}`, log() {} })
        : undefined;
    if (service !== undefined) onTestFinished(service.stop);
    const options = service === undefined ? {} : { service: service.url };
    await leaveMail(server.url, "waiting", { ...options, ...more });
    const goesOn = async (url: string) => {
      await expectWork(url, ["waiting"], options);
      await leaveMail(url, "waiting", options);
    };
    return { machine, server, options, goesOn };
  }

  it("goes on after a restart, VACUUM FULL, a new host name, a pooler, and a new name of the database", async () => {
    const { machine, server, goesOn } = await newProduction();
    const { url, port } = server;
    await server.stop();
    const second = await machine.start("data", { port });
    await goesOn(url);
    await sqlAt(url, "vacuum full");
    await goesOn(url);
    await goesOn(at(url, { hostname: "127.0.0.2" }));

    const connection = { host: "127.0.0.1", port, user: "postgres", database: "postgres" };
    const pooler = await startPgbouncer({ connection, stop: second.stop });
    onTestFinished(pooler.stop);
    await goesOn(at(url, { port: String(pooler.connection.port) }));
    await pooler.stop();

    await second.stop();
    await machine.start("data", { port });
    await sqlAt(at(url, { pathname: "template1" }), "alter database postgres rename to shop");
    await goesOn(at(url, { hostname: "127.0.0.2", pathname: "shop" }));
  });

  it("goes on through a failover at the same address, after which a new host name works, too", async () => {
    const { machine, server, options, goesOn } = await newProduction();
    const { url, port } = server;
    await machine.exec(join(BIN, "pg_basebackup"), "-D", "standby", "-d", url, "-R", "--checkpoint=fast", "--no-sync");
    const standby = await machine.start("standby");
    const shop = await openShop(url, options);
    await shop.db.recover();
    // An orderly stop waits until the standby has everything.
    await expect.poll(() => sqlAt(url, "select 1 from pg_stat_replication where state = 'streaming'")).toHaveLength(1);
    await server.stop();
    await sqlAt(standby.url, "select pg_promote()");
    await standby.stop();
    await machine.start("standby", { port });

    await expect.poll(() => shop.db.recover().then(() => shop.waiting())).toEqual(["waiting"]);
    await shop.stop();
    expect(shop.said.join("\n")).not.toMatch(/copy/);
    await goesOn(at(url, { hostname: "127.0.0.2" }));
  });

  const newer = process.env.SECOND_POSTGRES_BIN ?? "";

  it.runIf(newer !== "")("goes on after pg_upgrade", async () => {
    const { machine, server, goesOn } = await newProduction();
    await server.stop();
    await machine.create("upgraded", newer, "--no-data-checksums");
    await machine.exec(
      join(newer, "pg_upgrade"),
      ...["-b", BIN, "-d", "data", "-D", "upgraded", "-U", "postgres", "-N"],
    );
    await machine.start("upgraded", { bin: newer, port: server.port });
    await goesOn(server.url);
  });

  it("goes on after a move from public to its own schema", async () => {
    const { server, options, goesOn } = await newProduction({ schema: "public" });
    const shop = await openShop(server.url, { ...options, schema: "public" });
    const advice = await withPostgres(shop.cairn, shop.pool).then(() => "it has started", messageOf);
    await shop.stop();
    await sqlAt(server.url, String(/begin; .* commit;/.exec(advice)?.[0]));
    await goesOn(server.url);
  });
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

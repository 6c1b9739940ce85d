// tags: nightly needs-pgbouncer
/** What `embedCairn` promises to the application around it. `packages/embedded.test.ts` has what only a packed package can show. */
import { AsyncLocalStorage } from "node:async_hooks";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PGlite } from "@electric-sql/pglite";
import { drizzle } from "drizzle-orm/node-postgres";
import pg from "pg";
import { afterEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { fromDrizzle } from "../../../client/src/databases/postgres/adapters/drizzle.ts";
import { fromPglite } from "../../../client/src/databases/postgres/adapters/pglite.ts";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { embedCairn, startCairn } from "../../../local/index.ts";
import { FORMAT } from "../../../shared/domain/format.ts";
import { meetingOf } from "../../client/support/crowd.ts";
import { startPgbouncer } from "../../support/servers/postgres.ts";
import { startWire } from "../postgres/rig.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
});

const takeOne = async (cairn: Cairn, queue: string) => {
  for await (const delivery of cairn.queue(queue).deliveries()) {
    await delivery.accept();
    return delivery.body;
  }
};

it("packs two transactions that run at once", async () => {
  const app = await newApp();
  const cairn = await app.embed();
  // Without a limit, the jobs would become rows.
  await cairn.queue("orders").declare({ maxMessages: 10 });
  const db = await withPostgres(cairn, app.pool);
  const call = vi.spyOn(cairn.connection, "call");
  const meet = meetingOf(2);
  await Promise.all(["a", "b"].map((item) => db.transaction((tx) => tx.send("orders", item).then(meet))));

  const prepares = call.mock.calls.filter(([, path]) => path.endsWith("/prepare"));
  expect(prepares.map(([, , options]) => Object(options?.body).parts?.length)).toEqual([2]);
  expect([await takeOne(cairn, "orders"), await takeOne(cairn, "orders")].sort()).toEqual(["a", "b"]);
});

describe("the store", () => {
  it("is shared with a separate service, and has the same checks", async () => {
    const app = await newApp();
    const cairn = await app.embed();
    const service = await startCairn({ database: app.url });
    onTestFinished(service.stop);
    const remote = new Cairn({ url: service.url });
    await cairn.queue("jobs").declare();

    await cairn.queue("jobs").send("from inside");
    expect(await takeOne(remote, "jobs")).toBe("from inside");
    await remote.queue("jobs").send("from outside");
    expect(await takeOne(cairn, "jobs")).toBe("from outside");
    await expect(cairn.queue("missing").send(1)).rejects.toMatchObject({ code: "not-found" });
  });

  it("keeps jobs and timers for the next start, apart from another table", async () => {
    const app = await newApp();
    const first = await app.embed();
    await first.queue("jobs").declare();
    await first.queue("jobs").schedule("soon", "fired", { inSeconds: 1 });
    await first.stop();

    const [second, other] = [await app.embed(), await app.embed(app.pool, { table: "other" })];
    expect(await takeOne(second, "jobs")).toBe("fired");
    await expect(other.queue("jobs").stats()).rejects.toMatchObject({ code: "not-found" });
  });

  it.each([
    [undefined, 1],
    ["off", 0],
  ] as const)("with the history %s, it keeps %i runs", async (history, runs) => {
    const app = await newApp();
    const cairn = await app.embed(app.pool, { history });
    await cairn.queue("jobs").declare();
    await cairn.queue("jobs").send(1);
    await takeOne(cairn, "jobs");
    await cairn.stop();

    expect(await Array.fromAsync((await app.embed()).queue("jobs").runs())).toHaveLength(runs);
  });

  it("outlasts broken connections, and a call fails after retryForMs", async () => {
    const app = await newApp();
    const wire = await startWire(app.server);
    const queue = (await app.embed(app.newPool({ port: wire.server.connection.port }), { retryForMs: 0 })).queue(
      "jobs",
    );
    await queue.declare();
    wire.cut();
    await expect(queue.send(1)).rejects.toMatchObject({ code: "unavailable", retryable: true });
    wire.mend();
    await expect.poll(() => queue.send(2).catch(() => undefined)).toBeDefined();
    expect(app.log).toContainEqual(
      expect.stringMatching(/^error cannot use the schema cairn_service of the database t/),
    );
  });
});

describe("the database", () => {
  it("may be an adapter on a pool that is full", async () => {
    const app = await newApp();
    const database = fromDrizzle(drizzle(app.newPool({ max: 1 })));
    const cairn = await app.embed(database);
    const db = await withPostgres(cairn, database, { schema: "cairn" });
    await cairn.queue("jobs").declare();
    await Promise.all([1, 2, 3].map((body) => db.transaction((tx) => tx.send("jobs", body))));

    await expect.poll(() => cairn.queue("jobs").stats()).toMatchObject({ available: 3 });
  });

  it.each(["listener", "onConnect"])("lends its password and its %s to the store's connections", async (hook) => {
    const app = await newApp();
    const role = `owner_${hook.toLowerCase()}`;
    await app.pool.query(`create role ${role}; grant create on database ${app.server.connection.database} to ${role}`);
    const passwords = new Set();
    const setRole = (client: pg.ClientBase) => {
      passwords.add((client as pg.Client).password);
      return client.query(`set role ${role}`);
    };
    const pool = app.newPool({ password: "secret", ...(hook === "onConnect" && { onConnect: setRole }) });
    await app.embed(hook === "listener" ? pool.on("connect", setRole) : pool);

    const { rows } = await app.pool.query(
      "select distinct tableowner from pg_tables where schemaname = 'cairn_service'",
    );
    expect([rows, [...passwords], pool.totalCount]).toEqual([[{ tableowner: role }], ["secret"], 0]);
  });

  it("may have a role without CREATE, after a migration with the SQL of the error", async () => {
    const app = await newApp();
    await app.pool.query("create role limited login");
    const pool = app.newPool({ user: "limited" });
    const { message } = await app.embed(pool).catch((error) => error);
    await app.pool.query(message.slice(message.indexOf("CREATE SCHEMA")));

    const cairn = await app.embed(pool);
    await cairn.queue("jobs").declare();
    await cairn.queue("jobs").send(1);
    expect(await takeOne(cairn, "jobs")).toBe(1);
    expect(await cairn.connection.call("GET", "/store/status")).toMatchObject({ format: FORMAT });
  });

  it("may be a PGlite in memory, with a store of its own, but not one with a folder", async () => {
    const folder = mkdtempSync(join(tmpdir(), "cairn-pglite-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const [inMemory, inFolder] = [new PGlite(), new PGlite(folder)];
    const [one, same] = [await embedCairn(fromPglite(inMemory)), await embedCairn(inMemory)];
    await one.queue("jobs").declare();
    expect(await same.queue("jobs").stats()).toMatchObject({ available: 0 });
    await expect(embedCairn(fromPglite(inFolder))).rejects.toThrow("its rows would outlive their jobs");

    // A loop of calls lets the application's timers run.
    let hasFired = false;
    setTimeout(() => {
      hasFired = true;
    });
    while (!hasFired) await one.queue("jobs").stats();
    await Promise.all([inMemory.close(), inFolder.close()]);
    for (const cairn of [one, same])
      await expect.poll(() => cairn.queue("jobs").stats().catch(String)).toMatch("was stopped");
  });

  it("behind a pooler, gets a warning with the way out, before a worker can fill the pooler", async () => {
    const app = await newApp();
    const pooler = await startPgbouncer(app.server);
    onTestFinished(pooler.stop);
    await app.embed(app.newPool({ port: pooler.connection.port }));

    expect(app.log.join()).toMatch(/^warn .*through a pooler.*give embedCairn a pool of its own/);
  });

  it("gets that warning even if the pooler stops answering during the trial of notifications", async () => {
    const app = await newApp();
    const pooler = await startPgbouncer(app.server);
    onTestFinished(pooler.stop);
    const wire = await startWire(pooler);
    void wire.hold(/UNLISTEN/);
    await app.embed(app.newPool({ port: wire.server.connection.port }));

    expect(app.log.join()).toMatch(/^warn .*through a pooler/);
  });
});

describe("bad input gets its cause and the way out", () => {
  it.each([
    ["a URL", "postgres://ann:secret@127.0.0.1/shop", /^(?!.*secret).*not a URL: pass new pg.Pool/],
    ["nothing", undefined, /needs a pool of pg, a PGlite, or an adapter/],
    ["a single client", new pg.Client(), /pass new pg.Pool/],
    ["a promise", Promise.resolve(), /await it first/],
    ["an adapter that hides its pool", { transaction() {}, query() {} }, /install pg, and pass new pg.Pool/],
    ["a native pool", { Client: class {}, options: {} }, /can't use pg.native/],
  ])("%s", (_, database, error) => expect(embedCairn(database as object)).rejects.toThrow(error));

  it.each([
    [{ history: true }, 'history must be "all", "failures" or "off", not true'],
    [{ log: console }, "log must be a function"],
    [{ allowFsyncOff: "yes" }, "allowFsyncOff must be true or false"],
    [{ retryForMs: "soon" }, "retryForMs must be a number"],
    [{ table: "a b" }, "the table's name must be"],
  ])("option %#", async (options, error) => {
    const app = await newApp();
    await expect(app.embed(app.pool, options as object)).rejects.toThrow(error);
    expect(await app.connections()).toEqual([]);
  });

  it("a pool that has ended", async () => {
    const { pool } = await newApp();
    await pool.end();
    await expect(embedCairn(pool)).rejects.toThrow("this one has ended");
  });

  it("a database that is down, until it is back", async () => {
    const app = await newApp();
    const wire = await startWire(app.server);
    const pool = app.newPool({ port: wire.server.connection.port, password: "secret" });
    wire.cut();
    await expect(app.embed(pool)).rejects.toThrow(/^(?!.*secret)cannot use the schema .* that the server runs/);
    wire.mend();
    await (await app.embed(pool)).queue("jobs").declare();
  });

  it.each([
    ["Lambda", () => vi.stubEnv("AWS_LAMBDA_FUNCTION_NAME", "shop")],
    ["Vercel", () => vi.stubEnv("VERCEL_REGION", "fra1")],
    ["Workers", () => vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" })],
  ])("%s", async (_, enter) => {
    const { pool } = await newApp();
    enter();
    await expect(embedCairn(pool)).rejects.toThrow(/nothing would fire its timers.*new Cairn\({ url }\)/);
  });
});

describe("as a guest", () => {
  it("it runs once for all callers, on three connections, until the last one stops", async () => {
    const app = await newApp();
    const all = await Promise.all(Array.from({ length: 6 }, () => app.embed(app.newPool())));
    await all[0]?.queue("jobs").declare();
    await Promise.all(all.flatMap((cairn) => Array.from({ length: 20 }, () => cairn.queue("jobs").send(1))));
    await expect.poll(async () => (await app.connections()).length).toBeOneOf([2, 3]);

    const [last, ...others] = all;
    for (const cairn of others) await Promise.all([cairn.stop(), cairn.stop()]);
    await expect(others[0]?.queue("jobs").send(1)).rejects.toThrow("was stopped");
    expect(await last?.queue("jobs").stats()).toMatchObject({ available: 120 });
    await last?.stop();
    await expect.poll(app.connections).toEqual([]);
  });

  it("it ends with its pool", async () => {
    const app = await newApp();
    const cairn = await app.embed();
    await cairn.queue("jobs").declare();
    const consumer = cairn.queue("jobs").consume(() => {});
    await app.pool.end();

    await consumer.done;
    await expect.poll(app.connections).toEqual([]);
  });

  it("it listens to no signal, and prints only warnings and errors", async () => {
    const app = await newApp();
    const printed = (["log", "info", "warn", "error"] as const).map((level) =>
      vi.spyOn(console, level).mockReturnValue(),
    );
    const listeners = () =>
      ["SIGTERM", "SIGINT", "exit", "unhandledRejection"].map((name) => process.listenerCount(name));
    const before = listeners();
    const wire = await startWire(app.server);
    const cairn = await app.embed(app.newPool({ port: wire.server.connection.port }), { log: undefined });
    await cairn.queue("jobs").declare();
    // The service logs this action as information.
    await cairn.queue("jobs").purge();
    expect([listeners(), printed.flatMap(({ mock }) => mock.calls)]).toEqual([before, []]);

    wire.cut();
    await expect.poll(() => printed[3]?.mock.calls.join()).toMatch("cairn: cannot use the schema");
  });

  it.each([
    ["throws", () => breakLog()],
    ["rejects", async () => breakLog()],
  ])("it survives a log that %s", async (_, log) => {
    const app = await newApp();
    const printed = vi.spyOn(console, "error").mockReturnValue();
    const queue = (await app.embed(app.pool, { log })).queue("jobs");
    await queue.declare();
    await queue.send(1);

    expect(await queue.purge()).toBe(1);
    expect(printed).toHaveBeenCalledWith(expect.stringContaining("purge"), new Error("the log is broken"));
  });

  it("its statements run in no caller's context", async () => {
    const app = await newApp();
    const request = new AsyncLocalStorage<string>();
    const seen = new Set();
    class Watched extends pg.Client {
      override query(...given: never[]): never {
        seen.add(request.getStore());
        return Reflect.apply(super.query, this, given) as never;
      }
    }
    const cairn = await request.run("first", () => app.embed(app.newPool({ Client: Watched } as object)));
    await request.run("second", async () => {
      await cairn.queue("jobs").declare();
      await cairn.queue("jobs").send(1);
      expect([await takeOne(cairn, "jobs"), request.getStore()]).toEqual([1, "second"]);
    });
    expect([...seen]).toEqual([undefined]);
  });

  it("it leaves a pushed queue to the service that can push it, and refuses to set up push", async () => {
    const app = await newApp();
    const cairn = await app.embed();
    const push = { target: { url: "https://hooks.invalid/", secret: "shop" } };
    await expect(cairn.queue("hooks").declare({ push })).rejects.toThrow("an embedded Cairn pushes nothing");

    const pushed: unknown[] = [];
    const settings = {
      database: app.url,
      push: { jobs: (event: { Records: unknown[] }) => void pushed.push(...event.Records) },
    };
    const first = { attributes: { ApproximateReceiveCount: "1" } };
    const creator = await startCairn(settings);
    await new Cairn({ url: creator.url }).queue("jobs").declare();
    await creator.stop();
    await cairn.queue("jobs").send(1);
    onTestFinished((await startCairn(settings)).stop);
    await expect.poll(() => pushed).toMatchObject([first]);
    await cairn.queue("jobs").send(2);
    await expect.poll(() => pushed).toMatchObject([{}, first]);
    expect(app.log.filter((line) => !line.startsWith("info"))).toEqual([]);
  });
});

function breakLog(): never {
  throw new Error("the log is broken");
}

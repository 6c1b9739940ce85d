// tags: slow
/** What the store's connections take from the application's pool, and what they find out themselves. */
import pg from "pg";
import { expect, it, onTestFinished, vi } from "vitest";
import { startWire } from "../postgres/rig.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

it("a listener of once runs only for the pool's own first connection", async () => {
  const app = await newApp();
  let runs = 0;
  await app.embed(app.pool.once("connect", () => runs++));
  expect(runs).toBe(0);

  await app.pool.query("select");
  expect(runs).toBe(1);
});

it("a hook that rejects fails the start with its error", async () => {
  const app = await newApp();
  const pool = app.newPool().on("connect", () => Promise.reject(new Error("the hook is broken")));
  await expect(app.embed(pool)).rejects.toThrow("the hook is broken");
});

it("they keep their name and their time limits, whatever the URL says", async () => {
  const app = await newApp();
  await app.embed(app.newPool({ connectionString: `${app.url}?application_name=shop&query_timeout=1` }));
  expect(await app.connections()).not.toEqual([]);
});

it("the start waits for a paused database as long as the pool allows", async () => {
  const app = await newApp();
  const wire = await startWire(app.server);
  const pool = app.newPool({ port: wire.server.connection.port, connectionTimeoutMillis: 120_000 });
  wire.pause();
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const starting = app.embed(pool).then(() => "started", String);
  await vi.advanceTimersByTimeAsync(100_000).finally(() => vi.useRealTimers());
  wire.resume();

  expect(await starting).toBe("started");
});

it("a proxy that makes up process ids is no pooler if notifications arrive", async () => {
  const app = await newApp();
  class BehindProxy extends pg.Client {
    constructor(config?: pg.ClientConfig) {
      super(config);
      Object.defineProperty(this, "processID", { get: () => -1, set() {} });
    }
  }
  await app.embed(app.newPool({ Client: BehindProxy } as object));

  const listening = `select from pg_stat_activity where datname = current_database() and query = 'LISTEN "cairn_service"'`;
  await expect.poll(async () => app.log.length > 0 || (await app.pool.query(listening)).rowCount === 1).toBe(true);
  expect(app.log).toEqual([]);
});

it("the default log reports the end of an outage", async () => {
  const app = await newApp();
  const wire = await startWire(app.server);
  const printed: string[] = [];
  for (const level of ["warn", "error"] as const)
    vi.spyOn(console, level).mockImplementation((line) => printed.push(line));
  onTestFinished(() => void vi.restoreAllMocks());
  const cairn = await app.embed(app.newPool({ port: wire.server.connection.port }), { log: undefined, retryForMs: 0 });
  wire.cut();
  await expect(cairn.queue("jobs").declare()).rejects.toMatchObject({ code: "unavailable" });
  wire.mend();

  await expect.poll(() => printed.join()).toMatch(/cannot use the schema.*takes writes again/);
});

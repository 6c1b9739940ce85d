// tags: slow
/** `cairn start --relay`. `start-relay-kills.test.ts` has the kills. */

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { itInRelease } from "../../support/suite/release-only.ts";
import { bearer, tokenFileWith, tokenOf } from "../../support/token-file.ts";
import { callCairn } from "./cairn.ts";
import { gateTo, LONG, PASSWORD, startRelay, untilSaid, useDatabase } from "./relay.ts";
import { insert, kinds, newDataDir, type Relaying, startRelaying } from "./relaying-service.ts";

const newPostgres = useDatabase("postgres");

/** As the log and the metrics show a URL. */
const nameOf = (url: string): string => url.replace(/\/\/.*@/, "//").replace(/\?.*/, "");

const linesOn = (service: Relaying, url: string): string[] =>
  service
    .output()
    .split("\n")
    .filter((line) => line.includes(nameOf(url)));

async function gauges({ baseUrl }: Relaying): Promise<Record<string, number>> {
  const text = await (await fetch(`${baseUrl}/metrics`, { headers: bearer("root") })).text();
  const series = text.matchAll(/^cairn_relay_up\{database="(.*)"\} (\d)$/gm);
  return Object.fromEntries([...series].map(([, name, value]) => [name, Number(value)]));
}

describe.each(kinds)("on %s", (kind) => {
  const newDatabase = kind === "postgres" ? newPostgres : useDatabase(kind);

  it("relays beside databases that are down, hang or don't exist, and names each of those once", async () => {
    const [plain, withSchema, late] = [await newDatabase(), await newDatabase(), await newDatabase()];
    const [down, hanging] = [await gateTo(late.url), await gateTo(late.url)];
    down.close();
    hanging.hang();
    const missing = `${late.url}_missing`;
    const env = {
      CAIRN_RELAY: [hanging.url, down.url, missing, plain.url, `jobs=${withSchema.url}`].join(" "),
      CAIRN_TOKEN_FILE: tokenFileWith(tokenOf("root")),
      CAIRN_LOG_FORMAT: "json",
    };
    const service = await startRelaying([], { env, token: tokenOf("root") });
    for (const name of [nameOf(plain.url), `jobs=${nameOf(withSchema.url)}`]) await service.said(`relays from ${name}`);
    await insert(plain, ["1"]);
    await service.arrived("1");
    await insert(withSchema, ["2"], "jobs.cairn_outbox");
    await service.arrived("1", "2");
    expect(await gauges(service)).toEqual({
      [nameOf(hanging.url)]: 0,
      [nameOf(down.url)]: 0,
      [nameOf(missing)]: 0,
      [nameOf(plain.url)]: 1,
      [`jobs=${nameOf(withSchema.url)}`]: 1,
    });
    expect((await fetch(`${service.baseUrl}/health`)).status).toBe(200);
    expect((await fetch(`${service.baseUrl}/queues`)).status).toBe(401);

    for (const url of [down.url, missing]) await service.said(`cannot use ${nameOf(url)}`);
    await expect.poll(() => down.refusals, LONG).toBeGreaterThan(1);
    down.open();
    await service.said(`relays from ${nameOf(down.url)}`);
    await insert(late, ["3"]);
    await service.arrived("1", "2", "3");
    expect((await gauges(service))[nameOf(down.url)]).toBe(1);

    expect(await service.stop()).toBe(0);
    const logOf = (url: string): unknown[] => linesOn(service, url).map((line) => JSON.parse(line));
    expect(logOf(down.url)).toMatchObject([{ level: "error" }, { level: "info" }, { level: "info" }]);
    expect(logOf(missing)).toMatchObject([{ level: "error", message: expect.stringMatching(/database .\w+_missing/) }]);
    expect(service.output()).not.toContain(PASSWORD);
  });

  it("logs an outage once that begins in a hand-over, and stops while a hand-over hangs", async () => {
    const database = await newDatabase();
    const gate = await gateTo(database.url);
    const dataDir = newDataDir();
    const service = await startRelaying([gate.url], { dataDir });
    const holdHandOver = async (body: string): Promise<void> => {
      const held = gate.swallow("request", /delete .*cairn_outbox/is);
      await insert(database, [body]);
      await held;
    };
    await service.said("relays from");

    await holdHandOver("1");
    gate.close();
    await expect.poll(() => gate.refusals, LONG).toBeGreaterThan(6);
    expect(await gauges(service)).toEqual({ [nameOf(gate.url)]: 0 });
    gate.open();
    await service.said("can use");
    await service.arrived("1");
    expect(linesOn(service, gate.url).filter((line) => !line.includes('"'))).toEqual([
      expect.stringContaining(" info relay: Cairn relays from "),
      expect.stringMatching(/ error relay: cannot use .* Trying again$/),
      expect.stringContaining(" info relay: can use "),
    ]);

    await holdHandOver("2");
    gate.hang();
    expect(await service.stop()).toBe(0);
    // A stop that had run into the process's time limit would have left the store open.
    expect(readdirSync(dataDir)).not.toContain("cairn.sqlite-wal");
    await (await startRelaying([database.url], { dataDir })).arrived("1", "2");
  });

  itInRelease("notices a database that hangs, at the start and later", async () => {
    const database = await newDatabase();
    const gate = await gateTo(database.url);
    gate.hang();
    const service = await startRelaying([gate.url]);
    await service.said("cannot use");
    gate.open();
    await service.said("relays from");

    gate.hang();
    await insert(database, ["1"]);
    await service.said(/relays from.*cannot use/s);
    expect(await gauges(service)).toEqual({ [nameOf(gate.url)]: 0 });
    gate.open();
    await service.arrived("1");
    await expect.poll(() => gauges(service), LONG).toEqual({ [nameOf(gate.url)]: 1 });
    // The errors aren't counted, because a connection that was begun during the hang can time out after it.
    await service.said(/relays from.*cannot use.*can use/s);
  });

  itInRelease("names a wrong password once, and begins when the database takes it", async () => {
    const database = await newDatabase();
    const user = kind === "postgres" ? "clerk" : "clerk@'127.0.0.1'";
    const setPassword = (verb: string, text: string): Promise<unknown> =>
      database.query(`${verb} user ${user} ${kind === "postgres" ? "superuser password" : "identified by"} '${text}'`);
    await setPassword("create", "another");
    if (kind === "postgres") {
      const file = String((await database.query("show hba_file"))[0]?.hba_file);
      writeFileSync(file, `host all clerk all scram-sha-256\n${readFileSync(file, "utf8")}`);
      await database.query("select pg_reload_conf()");
    } else await database.query(`grant all on *.* to ${user}`);
    const gate = await gateTo(Object.assign(new URL(database.url), { username: "clerk" }).href);
    const service = await startRelaying([kind === "mysql" ? `${gate.url}?allowPublicKeyRetrieval=true` : gate.url]);

    await expect.poll(() => gate.sent.match(/clerk\0/g)?.length, LONG).toBeGreaterThan(2);
    expect(linesOn(service, gate.url)).toEqual([expect.stringMatching(/password authentication failed|Access denied/)]);
    await setPassword("alter", PASSWORD);
    await service.said("relays from");
    await insert(database, ["1"]);
    await service.arrived("1");
    expect(service.output()).not.toContain(PASSWORD);
  });

  if (kind === "mysql") {
    itInRelease("uses TLS, with the certificate that MySQL generates", async () => {
      const database = await newDatabase();
      const ca = readFileSync(`${(await database.query("select @@datadir as folder"))[0]?.folder}/ca.pem`, "utf8");
      const gate = await gateTo(database.url);
      const service = await startRelaying([`${gate.url}?ssl=${encodeURIComponent(JSON.stringify({ ca }))}`]);
      await service.said("relays from");
      await insert(database, ["1"]);
      await service.arrived("1");
      expect(gate.sent).not.toContain("cairn_outbox");
    });
  }

  itInRelease("takes over from `cairn relay`, runs beside it, and leaves the work to it again", async () => {
    const [database, dataDir] = [await newDatabase(), newDataDir()];
    const bodies: string[] = [];
    const send = (): Promise<unknown> =>
      insert(database, [String(bodies.push(String(bodies.length + 1)))], "moved.cairn_outbox");
    const outputs: string[] = [];
    for (const [isInside, isOutside] of [
      [false, true],
      [true, false],
      [true, true],
      [false, true],
    ]) {
      const service = await startRelaying(isInside ? [`moved=${database.url}`] : [], { dataDir });
      const env = { DATABASE_URL: database.url, CAIRN_URL: service.baseUrl };
      const relay = isOutside ? startRelay(env, "--schema", "moved") : undefined;
      if (relay !== undefined) await untilSaid(relay, "Cairn relays from");
      await send();
      await service.arrived(...bodies);
      await relay?.kill("SIGTERM");
      await service.stop();
      outputs.push(service.output(), relay?.output() ?? "");
      // This row waits through the move.
      await send();
    }
    expect(outputs.join()).not.toContain(" error ");
    expect(await database.query("select id from moved.cairn_databases")).toHaveLength(1);
  });

  itInRelease("leaves the rows of a database that belongs to another store, and says what to do", async () => {
    const database = await newDatabase();
    const first = await startRelaying([database.url]);
    await first.said("relays from");
    await insert(database, ["1"]);
    await first.arrived("1");
    await first.stop();
    await insert(database, ["2"]);

    const second = await startRelaying([database.url]);
    await second.said(/cannot use .* another Cairn store .* former jobs, run `cairn database resume /);
    expect([await gauges(second), await second.bodies()]).toEqual([{ [nameOf(database.url)]: 0 }, []]);
    const env = { DATABASE_URL: database.url, CAIRN_URL: second.baseUrl };
    await callCairn(["database", "resume", "--url", second.baseUrl], env);
    await startRelay(env, "resolve", "send", "--all").ended;
    await second.arrived("2");
    await second.said("can use");
  });
});

itInRelease("names a row that is set aside in one line", async () => {
  const database = await newPostgres();
  const service = await startRelaying([database.url]);
  await service.said("relays from");
  await database.query(`insert into cairn_outbox (queue, body, options) values (E'a\\nb', '1', '{"colour":"red"}')`);

  await service.said(/error relay: postgres:\S+: row 1 of the outbox, for queue a\\nb, is set aside until you run/);
  expect(await gauges(service)).toEqual({ [nameOf(database.url)]: 1 });
});

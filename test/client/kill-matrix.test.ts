// tags: slow on-mariadb on-mysql
import { fork } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { beforeAll, describe, expect, it } from "vitest";
import { withDynamo } from "../../client/src/dynamodb.ts";
import { Cairn } from "../../client/src/index.ts";
import { freePort } from "../../local/storage/free-port.ts";
import { useService } from "../support/service.ts";
import { useDynamo } from "./dynamo.ts";
import { byDialect, databaseName, driver, isPostgres } from "./sql/database.ts";
import { useSqlServer } from "./sql/server.ts";
import type { Scenario } from "./victim.ts";

const service = useService({ PORT: String(await freePort()) });
const sql = useSqlServer();
const dynamo = useDynamo();
const victim = fileURLToPath(new URL("./victim.ts", import.meta.url));

const options = { recoverEverySeconds: 0, onError: () => {} };
const databases = [
  {
    on: databaseName,
    steps: byDialect({
      // begin, a mark, insert, a mark, reading the marks, prepare, record, commit, and the commit at the service.
      postgres: { send: 9, consume: 9 },
      // start, two for the guard, insert, the send, the guard's check, commit, and restoring autocommit. In place of the send, an
      // accept has three for its mark, the prepare, the record, and the commit at the service.
      mysql: { send: 8, consume: 13 },
    }),
    create: () => sql.pool.query("create table orders (item varchar(255) primary key)"),
    open: (cairn: Cairn) => driver.open(cairn, sql.pool, options),
    items: async () => (await driver.rows(sql.pool, "select item from orders")).flat(),
  },
  {
    on: "dynamodb",
    /** prepare, the writes with the record, the commit at the service, and the record's TTL. */
    steps: { send: 4, consume: 4 },
    create: () => dynamo.createTable("items"),
    open: (cairn: Cairn) => withDynamo(cairn, dynamo.client(), { ...options, table: "items" }),
    items: async () => (await dynamo.scan("items")).map(({ id }) => id),
  },
].filter(({ on }) => isPostgres || on === databaseName);
const faults = [
  "killed before",
  "killed after",
  "answer lost",
  "service killed",
  "connection killed",
  "refused",
] as const;

const scenariosOf = (on: Scenario["on"], steps: Record<Scenario["does"], number>): readonly Scenario[] =>
  (["send", "consume"] as const).flatMap((does) =>
    faults.flatMap((fault) =>
      Array.from({ length: steps[does] }, (_, step) => step).flatMap((step): readonly Scenario[] => {
        const one = { on, does, fault, step, item: `${on}-${does}-${fault.replace(" ", "-")}-${step}` };
        // What a fault begins, a kill may end.
        const killed = { ...one, killedAfter: step + 1, item: `${one.item}-then-killed` };
        return fault.startsWith("killed") ? [one] : [one, killed];
      }),
    ),
  );

let restarted = Promise.resolve();

/** Resolves when the process has ended, in whatever way: with the number of its steps, unless it was killed. */
const run = (scenario: Scenario): Promise<number | undefined> =>
  new Promise((resolve) => {
    let steps: number | undefined;
    const env = {
      ...process.env,
      SQL_SETTINGS: JSON.stringify(sql.settings),
      ...dynamo.env,
      CAIRN_URL: service.baseUrl,
    };
    const child = fork(victim, [JSON.stringify(scenario)], { env, stdio: "ignore" });
    child.on("message", async (message) => {
      if (typeof message === "number") steps = message;
      if (message !== "restart") return;
      restarted = restarted.then(() => service.restart());
      await restarted;
      if (child.connected) child.send("restarted");
    });
    child.once("close", () => resolve(steps));
  });

describe.each(databases)("a transaction whose process, service or database fails at any step, on $on", (database) => {
  const scenarios = scenariosOf(database.on, database.steps);
  const left = new Map<string, { readonly rows: number; readonly messages: number }>();

  beforeAll(async () => {
    const cairn = new Cairn({ url: service.baseUrl });
    await database.create();
    await Promise.all(
      scenarios.map(async ({ item, does }) => {
        const queue = cairn.queue(item);
        await queue.create();
        if (does === "consume") await queue.send(item);
      }),
    );
    // A restart of the service strikes all that run at the same time.
    const waiting = [...scenarios];
    await Promise.all(
      Array.from({ length: 4 }, async () => {
        for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) await run(next);
      }),
    );
    // Two processes recover at the same time. They leave the latest 10 s alone, by a clock that counts whole seconds.
    await sleep(11_500);
    const recovering = await Promise.all([1, 2].map(() => database.open(cairn)));
    await Promise.all(recovering.map((db) => db.recover()));
    const items = await database.items();
    for (const { item } of scenarios) {
      const rows = items.filter((stored) => stored === item);
      const answer = await fetch(`${service.baseUrl}/queues/${item}`);
      const { stats } = (await answer.json()) as { stats: Record<"available" | "leased" | "held", string> };
      left.set(item, {
        rows: rows.length,
        messages: Number(stats.available) + Number(stats.leased) + Number(stats.held),
      });
    }
  }, 1_200_000);

  it.each(scenarios)("$item: row and message agree", ({ item, does }) => {
    const { rows, messages } = left.get(item) ?? { rows: -1, messages: -1 };

    expect(messages).toBe(does === "send" ? rows : 1 - rows);
  });

  it("leaves no transaction in doubt", async () => {
    expect(await service.client.recover()).toEqual([]);
  });

  it.each(["send", "consume"] as const)("did not always end the same way: %s", (does) => {
    const rows = scenarios.filter((one) => one.does === does).map(({ item }) => left.get(item)?.rows);

    expect(new Set(rows)).toEqual(new Set([0, 1]));
  });

  it.each(["send", "consume"] as const)("has no step without faults: %s", async (does) => {
    const queue = new Cairn({ url: service.baseUrl }).queue(`${database.on}-${does}`);
    await queue.create();
    await queue.send("a");
    const steps = await run({ on: database.on, does, item: queue.name, fault: "refused", step: -1 });

    expect(steps).toBeLessThanOrEqual(database.steps[does]);
  });
});

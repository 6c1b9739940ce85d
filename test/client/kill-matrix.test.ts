import { fork } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { beforeAll, describe, expect, it } from "vitest";
import { withDynamo } from "../../client/src/dynamodb.ts";
import { Cairn } from "../../client/src/index.ts";
import { withPostgres } from "../../client/src/postgres.ts";
import { freePort } from "../../local/storage/free-port.ts";
import { usePostgres } from "../support/postgres.ts";
import { useService } from "../support/service.ts";
import { useDynamo } from "./dynamo.ts";
import type { Scenario } from "./victim.ts";

const service = useService({ PORT: String(await freePort()) });
const postgres = usePostgres();
const dynamo = useDynamo();
const victim = fileURLToPath(new URL("./victim.ts", import.meta.url));

const options = { recoverEverySeconds: 0, onError: () => {} };
const databases = [
  {
    on: "postgres",
    /** begin, a mark, insert, a mark, reading the marks, prepare, record, commit, and the commit at the service. */
    steps: 9,
    create: () => postgres.pool.query("create table items (item text primary key)"),
    open: (cairn: Cairn) => withPostgres(cairn, postgres.pool, options),
    items: async () => (await postgres.pool.query("select item from items")).rows.map(({ item }) => item),
  },
  {
    on: "dynamodb",
    /** prepare, the writes with the record, the commit at the service, and the record's TTL. */
    steps: 4,
    create: () => dynamo.createTable("items"),
    open: (cairn: Cairn) => withDynamo(cairn, dynamo.client(), { ...options, table: "items" }),
    items: async () => (await dynamo.scan("items")).map(({ id }) => id),
  },
] as const;
const faults = [
  "killed before",
  "killed after",
  "answer lost",
  "service killed",
  "connection killed",
  "refused",
] as const;

const scenariosOf = (on: Scenario["on"], steps: number): readonly Scenario[] =>
  (["send", "consume"] as const).flatMap((does) =>
    faults.flatMap((fault) =>
      Array.from({ length: steps }, (_, step) => step).flatMap((step): readonly Scenario[] => {
        const one = { on, does, fault, step, item: `${on}-${does}-${fault.replace(" ", "-")}-${step}` };
        // What a fault begins, a kill may end.
        const killed = { ...one, killedAfter: step + 1, item: `${one.item}-then-killed` };
        return fault.startsWith("killed") ? [one] : [one, killed];
      }),
    ),
  );

let restarted = Promise.resolve();

/** Resolves when the process has ended, in whatever way. */
const run = (scenario: Scenario): Promise<void> =>
  new Promise((resolve) => {
    const env = { ...process.env, ...postgres.env, ...dynamo.env, CAIRN_URL: service.baseUrl };
    const child = fork(victim, [JSON.stringify(scenario)], { env, stdio: "ignore" });
    child.on("message", async (message) => {
      if (message !== "restart") return;
      restarted = restarted.then(() => service.restart());
      await restarted;
      if (child.connected) child.send("restarted");
    });
    child.once("exit", () => resolve());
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
  }, 600_000);

  it.each(scenarios)("$item: row and message agree", ({ item, does }) => {
    const { rows, messages } = left.get(item) ?? { rows: -1, messages: -1 };

    expect(messages).toBe(does === "send" ? rows : 1 - rows);
  });

  it("leaves no transaction in doubt", async () => {
    expect(await service.client.recover()).toEqual([]);
  });

  it("did not always end the same way", () => {
    const rows = [...left.values()].map((one) => one.rows);

    expect(new Set(rows)).toEqual(new Set([0, 1]));
  });
});

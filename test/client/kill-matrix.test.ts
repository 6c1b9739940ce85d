import { fork } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { beforeAll, describe, expect, it } from "vitest";
import { Cairn } from "../../client/src/index.ts";
import { withPostgres } from "../../client/src/postgres.ts";
import { freePort } from "../../local/storage/free-port.ts";
import { usePostgres } from "../support/postgres.ts";
import { useService } from "../support/service.ts";
import type { Scenario } from "./victim.ts";

const service = useService({ PORT: String(await freePort()) });
const postgres = usePostgres();
const victim = fileURLToPath(new URL("./victim.ts", import.meta.url));

/** begin, a mark, insert, a mark, reading the marks, prepare, record, commit, and the commit at the service; two more after a lost answer. */
const STEPS = 9;
const faults = [
  "killed before",
  "killed after",
  "answer lost",
  "service killed",
  "connection killed",
  "refused",
] as const;

const scenarios: readonly Scenario[] = (["send", "consume"] as const).flatMap((does) =>
  faults.flatMap((fault) =>
    Array.from({ length: STEPS }, (_, step) => step).flatMap((step): readonly Scenario[] => {
      const one = { does, fault, step, item: `${does}-${fault.replace(" ", "-")}-${step}` };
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
    const env = { ...process.env, ...postgres.env, CAIRN_URL: service.baseUrl };
    const child = fork(victim, [JSON.stringify(scenario)], { env, stdio: "ignore" });
    child.on("message", async (message) => {
      if (message !== "restart") return;
      restarted = restarted.then(() => service.restart());
      await restarted;
      if (child.connected) child.send("restarted");
    });
    child.once("exit", () => resolve());
  });

describe("a transaction whose process, service or database fails at any step", () => {
  const left = new Map<string, { readonly rows: number; readonly messages: number }>();

  beforeAll(async () => {
    const cairn = new Cairn({ url: service.baseUrl });
    await postgres.pool.query("create table items (item text primary key)");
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
    const options = { recoverEverySeconds: 0, onError: () => {} };
    const recovering = await Promise.all([1, 2].map(() => withPostgres(cairn, postgres.pool, options)));
    await Promise.all(recovering.map((db) => db.recover()));
    for (const { item } of scenarios) {
      const { rows } = await postgres.pool.query("select 1 from items where item = $1", [item]);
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

  it("did not always end the same way", () => {
    const rows = [...left.values()].map((one) => one.rows);

    expect(new Set(rows)).toEqual(new Set([0, 1]));
  });
});

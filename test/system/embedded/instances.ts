/** Runs `instance.mjs` in several processes on one database, and holds their sales against the effects of their jobs. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type pg from "pg";
import { expect, onTestFinished } from "vitest";
import { client } from "../../support/http/client.ts";
import { countsOf } from "../../support/steps/moves.ts";

export const patiently = { timeout: 180_000, interval: 250 };

const program = readFileSync(join(import.meta.dirname, "instance.mjs"), "utf8");
const KINDS = ["paid", "shipped", "mailed", "reminded"];

/** The next statement that matches, of the store or of the application. */
export interface Trap {
  readonly isOfStore: boolean;
  readonly statement: string;
  readonly when: "before" | "after";
}

/** `pool` leads to the database, whose earlier store and sales are dropped. */
export async function openApplication(pool: pg.Pool) {
  await pool.query(`drop schema if exists cairn, cairn_service cascade; drop table if exists sales, effects;
    create table sales (id serial, instance text); create table effects (kind text, id int)`);
  const { host, port, user, database } = pool.options;
  const env = { ...process.env, PGHOST: host, PGPORT: String(port), PGUSER: user, PGDATABASE: database };
  const ids = async (from: string): Promise<number[]> =>
    (await pool.query(`select id from ${from} order by id`)).rows.map(({ id }) => id);
  const confirmed: number[] = [];
  let started = 0;

  async function start() {
    const name = `instance ${++started}`;
    const child = spawn(process.execPath, ["--conditions=cairn-source", "--input-type=module", "--eval", program], {
      cwd: join(import.meta.dirname, "../../.."),
      env: { ...env, INSTANCE: name },
      stdio: ["ignore", "ignore", "pipe", "ipc"],
    });
    let errors = "";
    child.stderr?.on("data", (chunk) => {
      errors += chunk;
    });
    const ended = once(child, "close").then(([code, signal]) => code ?? signal);
    onTestFinished(async ({ task }) => {
      child.kill("SIGKILL");
      await ended;
      if (task.result?.state === "fail") console.log(`${name}:\n${errors.slice(-3_000)}`);
    });
    child.on("message", ({ sold }: { sold?: number }) => sold !== undefined && confirmed.push(sold));
    const said = (what: string) =>
      new Promise<unknown>((resolve, reject) => {
        child.on("message", (message: Record<string, unknown>) => what in message && resolve(message[what]));
        void ended.then((how) => reject(new Error(`${name} has ended with ${how}: ${errors}`)));
      });
    return {
      name,
      ended,
      url: String(await said("url")),
      errors: () => errors,
      signal: (signal: NodeJS.Signals) => child.kill(signal),
      /** Resolves when it has reached the trap. */
      strike(trap: Trap, signal: "SIGKILL" | "SIGSTOP") {
        child.send({ trap: { ...trap, signal } });
        return said("isStruck");
      },
      sellOut() {
        child.send({});
        return said("isSoldOut");
      },
    };
  }
  type Instance = Awaited<ReturnType<typeof start>>;

  return {
    start,
    ids,
    /** Waits until each of these has sold more, and more has been paid. */
    async goesOn(...instances: readonly Instance[]) {
      const sources = [
        ...instances.map(({ name }) => `sales where instance = '${name}'`),
        "effects where kind = 'paid'",
      ];
      const counts = () => Promise.all(sources.map(async (from) => (await ids(from)).length));
      const before = await counts();
      const least = async () => Math.min(...(await counts()).map((now, i) => now - Number(before[i])));
      await expect.poll(least, patiently).toBeGreaterThanOrEqual(3);
    },
    /** Ends the sales of the instances, which must be all that run. Each sale must then get each effect once. */
    async expectAgreement(...instances: readonly [Instance, ...Instance[]]) {
      await Promise.all(instances.map((instance) => instance.sellOut()));
      const sales = await ids("sales");
      expect(sales).toEqual(expect.arrayContaining(confirmed));
      const effects = () => Promise.all(KINDS.map((kind) => ids(`effects where kind = '${kind}'`)));
      const missing = async () => (await effects()).flatMap((all) => sales.filter((id) => !all.includes(id)));
      await expect.poll(missing, patiently).toEqual([]);
      const c = client(instances[0].url);
      for (const queue of KINDS)
        await expect.poll(() => countsOf(c, queue), patiently).toEqual({ available: 0, leased: 0, held: 0 });
      expect(await ids("cairn.cairn_outbox")).toEqual([]);
      expect(await effects()).toEqual(KINDS.map(() => sales));
      return { c, sales };
    },
  };
}

import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import pg from "pg";
import { freePort } from "../../test/support/servers/free-port.ts";
import { startPostgres } from "../../test/support/servers/postgres.ts";
import { endProcesses } from "../../test/support/servers/processes.ts";
import { type Service, startService } from "../../test/support/servers/service.ts";
import { withoutSettings } from "../../test/support/servers/shell-settings.ts";
import type { Counts } from "./proof.ts";

export const victims = ["the shop", "Cairn", "PostgreSQL's connections"] as const;
export type Victim = (typeof victims)[number];

/** PostgreSQL, Cairn and the shop, on temporary data. */
export interface Processes {
  /** Kills it with `kill -9` and starts it again. */
  kill(victim: Victim): Promise<void>;
  /** Rejects while PostgreSQL or Cairn is down. */
  count(): Promise<Counts>;
  /** The end of what the shop has printed. */
  shopOutput(): string;
  stop(): Promise<void>;
}

const RESTART_AFTER_MS = 200;
/** The exit code after Ctrl-C. */
const INTERRUPTED = 130;
const shopScript = fileURLToPath(new URL("shop.ts", import.meta.url));

export async function startProcesses(wanted: number): Promise<Processes> {
  const folder = mkdtempSync(join(tmpdir(), "cairn-orders-"));
  let shop: ChildProcess | undefined;
  let isStopped = false;
  let cairn: Service | undefined;
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, () => process.exit(INTERRUPTED));
  process.once("exit", () => {
    shop?.kill("SIGKILL");
    void endProcesses(cairn?.pids() ?? []);
    rmSync(folder, { recursive: true, force: true });
  });
  const postgres = await startPostgres();
  const cairnPort = await freePort();
  const startCairn = () => startService({ dataDir: join(folder, "cairn"), port: cairnPort });
  try {
    cairn = await startCairn();
  } catch (error) {
    await postgres.stop();
    throw error;
  }
  const { baseUrl } = cairn;
  const { host, port, user } = postgres.connection;
  const pool = new pg.Pool(postgres.connection);
  pool.on("error", () => {});

  let output = "";
  const startShop = (): void => {
    // The condition makes "cairn-server" its sources in this repository, which need no build.
    shop = spawn(process.execPath, ["--conditions=cairn-source", shopScript, String(wanted)], {
      env: { ...withoutSettings(process.env), PGHOST: host, PGPORT: String(port), PGUSER: user, CAIRN_URL: baseUrl },
      stdio: ["ignore", "pipe", "pipe"],
    });
    const hear = (chunk: Buffer) => {
      output = (output + chunk).slice(-4_000);
    };
    shop.stdout?.on("data", hear);
    shop.stderr?.on("data", hear);
    shop.once("exit", () => {
      if (!isStopped) setTimeout(startShop, RESTART_AFTER_MS);
    });
  };
  startShop();

  const get = async <T>(path: string): Promise<T> => {
    const response = await fetch(baseUrl + path);
    if (!response.ok) throw new Error(`${path} was answered ${response.status}`);
    return (await response.json()) as T;
  };

  return {
    async kill(victim) {
      if (victim === "the shop") shop?.kill("SIGKILL");
      if (victim === "PostgreSQL's connections") {
        const { rows } = await pool.query("select pid from pg_stat_activity where backend_type = 'client backend'");
        // PostgreSQL then ends all other connections, and recovers from its log.
        await endProcesses(rows.map(({ pid }) => pid));
      }
      if (victim === "Cairn") {
        await cairn?.kill9();
        cairn = await startCairn();
      }
    },
    async count() {
      const { rows } = await pool.query(countOrders);
      const { timers } = await get<{ timers: readonly unknown[] }>("/queues/overdue/timers");
      const queues = await Promise.all(
        ["payments", "receipts", "overdue"].map((name) => get<QueueAnswer>(`/queues/${name}`)),
      );
      const { branches } = await get<{ branches: readonly unknown[] }>("/dtx?state=prepared");
      const messages = queues.flatMap(({ stats }) => [stats.available, stats.leased, stats.held]);
      return {
        ...rows[0],
        messages: messages.reduce((sum, count) => sum + Number(count), 0),
        timers: timers.length,
        inDoubt: branches.length,
      };
    },
    shopOutput: () => output,
    async stop() {
      isStopped = true;
      shop?.kill("SIGKILL");
      await pool.end();
      await Promise.all([cairn?.stop(), postgres.stop()]);
    },
  };
}

interface QueueAnswer {
  readonly stats: Readonly<Record<"available" | "leased" | "held", string>>;
}

const countOrders = `
  select
    count(*)::int as orders,
    count(*) filter (where payments = 1 and cancels = 0)::int as paid,
    count(*) filter (where payments = 0 and cancels = 1)::int as cancelled,
    (select count(*)::int from receipts) as receipts,
    count(*) filter (where payments = 1 and id in (select order_id from receipts group by 1 having count(*) = 1))::int as receipted
  from orders`;

import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Logger, runMigrations } from "graphile-worker";
import pg from "pg";
import { PgBoss } from "pg-boss";
import { Cairn } from "../../client/src/index.ts";
import { withPostgres } from "../../client/src/postgres.ts";
import { freePort } from "../../test/support/servers/free-port.ts";
import { startPostgres } from "../../test/support/servers/postgres.ts";
import { type Service, startService } from "../../test/support/servers/service.ts";
import { stopOnInterrupt } from "../support/interrupt.ts";

/** Calls of the service, and the table capacity that its answers report. */
export type Usage = Readonly<Record<"wru" | "rru" | "calls", number>>;

/** Cairn and its peers. Each store flushes to disk before it answers. */
export interface Stage {
  readonly cairn: Cairn;
  /** Of the same version as `cairn`. */
  readonly withPostgres: typeof withPostgres;
  /** For the client's tables. Each service needs its own. */
  readonly schema?: string;
  /** By `cairn`, so far. */
  readonly used: Usage;
  readonly pool: pg.Pool;
  readonly boss: PgBoss;
  /** Starts Redis at the first call. */
  redis(): Promise<{ readonly host: string; readonly port: number }>;
  /** Multiplies the number of messages of each measurement. */
  readonly scale: number;
}

export type Defer = (stop: () => unknown) => void;

export const silent: Logger = new Logger(() => () => {});

export const newName = (): string => `q${randomUUID().slice(0, 8)}`;

/** 277 bytes as JSON, and about 10 more with its number. */
export const order = { item: "coffee", note: "x".repeat(250) };

/** A new store. `root` is the folder of another version's code. */
export const startOnFile = (root?: string, env: Readonly<Record<string, string>> = {}): Promise<Service> =>
  startService({ env: { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined, ...env }, ...(root && { root }) });

/** Stops what the work has started, in reverse order, also at Ctrl-C. */
export const withStops = <T>(work: (defer: Defer) => Promise<T>): Promise<T> => {
  const stops: (() => unknown)[] = [];
  const stop = stopOnInterrupt(async () => {
    for (const one of stops.toReversed()) await one();
  });
  return work((one) => stops.push(one)).finally(stop);
};

/** Starts PostgreSQL. */
export const startPool = async (max: number, defer: Defer, ...settings: readonly string[]): Promise<pg.Pool> => {
  const postgres = await startPostgres(...settings);
  defer(postgres.stop);
  // Connections that are still closing break when the server stops.
  const pool = new pg.Pool({ ...postgres.connection, max, idleTimeoutMillis: 0 }).on("error", () => {});
  pool.on("connect", (client) => client.on("error", () => {}));
  defer(() => pool.end());
  return pool;
};

export const CREATE_ORDERS =
  "create table orders (n int, item text not null, payments int default 0); create index on orders (n)";

/** On the application's pool, and without its background work. */
export const startBoss = (pool: pg.Pool): Promise<PgBoss> =>
  new PgBoss({ db: { executeSql: (text, values) => pool.query(text, values) }, schedule: false, supervise: false })
    .on("error", console.error)
    .start();

export const startStage = async (
  scale: number,
  defer: Defer,
  start: (pool: pg.Pool) => Promise<Service> = () => startOnFile(),
): Promise<Stage> => {
  const pool = await startPool(24, defer);
  const service = await start(pool);
  defer(service.stop);
  await pool.query(CREATE_ORDERS);
  await runMigrations({ pgPool: pool, logger: silent });
  const boss = await startBoss(pool);
  defer(() => boss.stop({ graceful: false }));
  let redis: ReturnType<Stage["redis"]> | undefined;
  const { cairn, used } = metered(new Cairn({ url: service.baseUrl }));
  return { cairn, withPostgres, used, pool, boss, scale, redis: () => (redis ??= startRedis(defer)) };
};

export const metered = (cairn: Cairn): Pick<Stage, "cairn" | "used"> => {
  const used = { wru: 0, rru: 0, calls: 0 };
  const call = cairn.connection.call.bind(cairn.connection);
  cairn.connection.call = (method, path, options) =>
    call(method, path, {
      ...options,
      onAnswer(headers) {
        const [wru = 0, rru = 0] = headers.get("consumed-capacity")?.match(/[\d.]+/g) ?? [];
        used.calls++;
        used.wru += Number(wru);
        used.rru += Number(rru);
        options?.onAnswer?.(headers);
      },
    });
  return { cairn, used };
};

export const startRedis = async (defer: Defer): ReturnType<Stage["redis"]> => {
  const [host, port, cwd] = ["127.0.0.1", await freePort(), await mkdtemp(join(tmpdir(), "cairn-redis-"))];
  defer(() => rm(cwd, { recursive: true, force: true }));
  const flags = [
    "--bind",
    host,
    "--port",
    String(port),
    "--save",
    "",
    "--appendonly",
    "yes",
    "--appendfsync",
    "always",
  ];
  const server = spawn("redis-server", flags, { cwd, stdio: ["ignore", "pipe", "inherit"] });
  await new Promise<void>((resolve, reject) => {
    server.stdout.on("data", (chunk) => chunk.includes("Ready to accept") && resolve());
    server.on("error", () =>
      reject(new Error("Redis is not installed: install it (on Debian: redis-server), or micromamba")),
    );
    server.on("exit", (code) => reject(new Error(`Redis did not start (exit code ${code})`)));
  });
  defer(() => server.kill("SIGKILL") && once(server, "exit"));
  return { host, port };
};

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
import { freePort } from "../../local/storage/free-port.ts";
import { startPostgres } from "../../test/support/servers/postgres.ts";
import { type Service, startService } from "../../test/support/servers/service.ts";

/** Cairn and its peers. Each store flushes to disk before it answers. */
export interface Stage {
  readonly cairn: Cairn;
  /** The table capacity that the calls of `cairn` have used. */
  readonly used: { wru: number; rru: number };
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

/** 277 bytes as JSON. */
export const order = { item: "coffee", note: "x".repeat(250) };

export const startOnFile = (): Promise<Service> =>
  startService({ env: { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined } });

export const startStage = async (scale: number, defer: Defer): Promise<Stage> => {
  const service = await startOnFile();
  defer(service.stop);
  const postgres = await startPostgres();
  defer(postgres.stop);
  // Connections that are still closing break when the server stops.
  const pool = new pg.Pool({ ...postgres.connection, max: 24, idleTimeoutMillis: 0 }).on("error", () => {});
  pool.on("connect", (client) => client.on("error", () => {}));
  defer(() => pool.end());
  await pool.query("create table orders (id bigserial primary key, item text not null)");
  await runMigrations({ pgPool: pool, logger: silent });
  const boss = new PgBoss({
    db: { executeSql: (text, values) => pool.query(text, values) },
    schedule: false,
    supervise: false,
  });
  await boss.on("error", console.error).start();
  defer(() => boss.stop({ graceful: false }));
  let redis: ReturnType<Stage["redis"]> | undefined;
  return { ...metered(service.baseUrl), pool, boss, scale, redis: () => (redis ??= startRedis(defer)) };
};

const metered = (url: string): Pick<Stage, "cairn" | "used"> => {
  const cairn = new Cairn({ url });
  const used = { wru: 0, rru: 0 };
  const call = cairn.connection.call.bind(cairn.connection);
  cairn.connection.call = (method, path, options) =>
    call(method, path, {
      ...options,
      onAnswer(headers) {
        const [wru = 0, rru = 0] = headers.get("consumed-capacity")?.match(/[\d.]+/g) ?? [];
        used.wru += Number(wru);
        used.rru += Number(rru);
        options?.onAnswer?.(headers);
      },
    });
  return { cairn, used };
};

const startRedis = async (defer: Defer): ReturnType<Stage["redis"]> => {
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

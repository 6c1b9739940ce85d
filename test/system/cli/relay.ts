/** What the tests of `cairn relay` and of the Python example share. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { createPool } from "mysql2/promise";
import pg from "pg";
import { expect, onTestFinished } from "../../client/support/side-by-side.ts";
import { useMysql } from "../../support/mysql.ts";
import type { Flavour } from "../../support/needs/mysql.ts";
import { usePostgres } from "../../support/postgres.ts";
import { bundled, compileCache } from "./cairn.ts";

const script = await bundled();

export const PASSWORD = "hunter2";
export const LONG = { timeout: 200_000, interval: 200 };

export interface Database {
  /** With a password, and for a role that may do everything. */
  readonly url: string;
  /** It finds Cairn's tables without their schema, unlike a connection to `url`. */
  query(text: string): Promise<Record<string, unknown>[]>;
}

export function useDatabase(kind: "postgres" | Flavour): () => Promise<Database> {
  const server = kind === "postgres" ? usePostgres() : useMysql(kind);
  let count = 0;
  return async () => {
    const name = `shop${++count}`;
    if ("env" in server) {
      await server.pool.query(`create database ${name}`);
      const url = `postgres://postgres:${PASSWORD}@127.0.0.1:${server.env.PGPORT}/${name}`;
      const pool = new pg.Pool({ connectionString: url, options: "-c search_path=public,cairn" }).on("error", () => {});
      onTestFinished(() => pool.end());
      return { url, query: async (text) => (await pool.query(text)).rows };
    }
    await server.pool.query(`create database ${name}`);
    await server.pool.query(`create user if not exists shop@'127.0.0.1' identified by '${PASSWORD}'`);
    await server.pool.query("grant all on *.* to shop@'127.0.0.1' with grant option");
    const url = `mysql://shop:${PASSWORD}@127.0.0.1:${server.server.connection.port}/${name}`;
    const pool = createPool({ uri: `${url}?allowPublicKeyRetrieval=true`, multipleStatements: true });
    // After this first login, MySQL takes the password without encryption.
    await pool.query("do 0");
    onTestFinished(() => pool.end().catch(() => {}));
    return { url, query: async (text) => (await pool.query(text))[0] as Record<string, unknown>[] };
  };
}

export interface Running {
  output(): string;
  /** The exit code, or the signal. */
  readonly ended: Promise<number | string>;
  kill(signal?: NodeJS.Signals): Promise<number | string>;
}

/** Runs a program until it ends, or the test does. */
export function run(command: string, args: readonly string[], env: Record<string, string>): Running {
  const child = spawn(command, args, { env });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (chunk) => {
      output += chunk;
    });
  }
  const ended = once(child, "close").then(([code, signal]) => code ?? signal);
  const kill: Running["kill"] = (signal = "SIGKILL") => {
    child.kill(signal);
    return ended;
  };
  onTestFinished(async ({ task }) => {
    await kill();
    if (task.result?.state === "fail") console.log(`${args.join(" ")}:\n${output.slice(-3_000)}`);
  });
  return { output: () => output, ended, kill };
}

export const startRelay = (env: Record<string, string>, ...args: readonly string[]): Running =>
  run(process.execPath, [script, "relay", ...args], { ...compileCache, ...env });

export const untilSaid = (program: Running, text: string | RegExp): Promise<void> =>
  expect.poll(program.output, LONG).toMatch(text);

/** Such as a RegExp. */
export interface Pattern {
  test(request: string, connection: Socket): boolean;
}

export interface Gate {
  /** The server's URL, through the gate. */
  readonly url: string;
  /** All that the clients have sent. */
  sent: string;
  /** The same in the pieces that have arrived, which are mostly single statements. */
  readonly requests: { readonly text: string; readonly connection: Socket }[];
  /** How many connections it has refused while it was closed. */
  refusals: number;
  /** Ends all connections, and each new one. */
  close(): void;
  /** Keeps all connections and takes new ones, but lets nothing through. */
  hang(): void;
  open(): void;
  /** Resolves when a request that matches, or its answer, has been kept from its receiver. */
  swallow(what: "request" | "answer", pattern: Pattern): Promise<void>;
}

/** A TCP proxy on this machine. */
export async function gateTo(target: string): Promise<Gate> {
  const sockets = new Set<Socket>();
  let isOpen = true;
  let isHanging = false;
  let trap: { what: string; pattern: Pattern; resolve: () => void } | undefined;
  const server = createServer((client) => {
    if (!isOpen) {
      gate.refusals++;
      return void client.resetAndDestroy();
    }
    const upstream = connect(Number(new URL(target).port), "127.0.0.1");
    let sprung: typeof trap;
    for (const [one, other] of [
      [client, upstream],
      [upstream, client],
    ] as const) {
      sockets.add(one.setNoDelay());
      one.on("error", () => {}).on("close", () => sockets.delete(one) && other.destroy());
    }
    client.on("data", (chunk) => {
      if (isHanging) return;
      gate.sent += chunk;
      gate.requests.push({ text: String(chunk), connection: client });
      if (trap?.pattern.test(String(chunk), client)) [sprung, trap] = [trap, undefined];
      if (sprung?.what === "request") sprung.resolve();
      else upstream.write(chunk);
    });
    upstream.on("data", (chunk) => isHanging || (sprung === undefined ? client.write(chunk) : sprung.resolve()));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const gate: Gate = {
    url: Object.assign(new URL(target), { port: (server.address() as AddressInfo).port }).href,
    sent: "",
    requests: [],
    refusals: 0,
    hang() {
      isHanging = true;
    },
    close() {
      isOpen = false;
      for (const socket of sockets) socket.destroy();
    },
    open() {
      isOpen = true;
      isHanging = false;
    },
    swallow: (what, pattern) =>
      new Promise((resolve) => {
        trap = { what, pattern, resolve };
      }),
  };
  onTestFinished(() => {
    gate.close();
    server.close();
  });
  return gate;
}

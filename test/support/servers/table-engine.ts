import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import type { Socket } from "node:net";
import { dirname, join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { freePort } from "./free-port.ts";

export interface Engine {
  readonly endpoint: string;
  /** Resolves when the engine has ended. */
  stop(): Promise<void>;
  /** Lets this process end while the engine runs. The engine ends with it. */
  unref?(): void;
}

/** Another process may take the free port before the engine does. */
const attempts = 5;

/** Starts Dynoxide on a free port. Its database is in `dataDir`, or in memory if not `isKept`. */
export async function startTableEngine(dataDir: string, isKept = true): Promise<Engine> {
  const binary = findBinary();
  const database = isKept ? join(dataDir, "table.db") : undefined;
  for (let attempt = 1; ; attempt += 1) {
    const started = await launch(binary, database, await freePort());
    if (typeof started !== "string") {
      if (database !== undefined) indexStreams(database);
      return started;
    }
    if (attempt === attempts || !/in use/.test(started)) throw new Error(`the table engine did not start: ${started}`);
  }
}

/** The engine searches all records of the stream at each write. Without this index that gets slower and slower. */
function indexStreams(path: string): void {
  const database = new DatabaseSync(path, { timeout: 2_000 });
  try {
    database.exec("PRAGMA temp_store = MEMORY");
    database.exec(
      "CREATE INDEX IF NOT EXISTS cairn_streams ON _stream_records(table_name, CAST(sequence_number AS INTEGER))",
    );
  } finally {
    database.close();
  }
}

/**
 * The engine must end with this process, also after `kill -9`, but not earlier, at Ctrl-C. So a shell in its own session starts it,
 * and reads from a pipe that ends with this process. Then it kills the engine.
 */
const guard = `"$@" </dev/null &
exec >&- 2>&-
read -r _
kill -9 $! && wait`;

async function launch(binary: string, database: string | undefined, port: number): Promise<Engine | string> {
  const args = [binary, "serve", "--host", "127.0.0.1", "--port", String(port)];
  if (database !== undefined) args.push("--db-path", database);
  const child = spawn("/bin/sh", ["-c", guard, "cairn-engine-guard", ...args], {
    detached: true,
    // The data folder may be the only one that its SQLite can write to.
    env: { ...process.env, ...(database !== undefined && { SQLITE_TMPDIR: dirname(database) }) },
    // The engine keeps this process's stderr open, so the reader of that knows when both have ended.
    stdio: ["pipe", "pipe", "pipe", 2],
  }) as ChildProcessWithoutNullStreams;
  let said = "";
  const listening = new Promise<boolean>((resolve, reject) => {
    const hear = (chunk: Buffer) => {
      said = (said + chunk.toString()).slice(-2_000);
      if (said.includes("listening on")) resolve(true);
    };
    child.stdout.on("data", hear);
    child.stderr.on("data", hear);
    // Only the engine has its output open, so the output closes when the engine ends.
    child.stdout.on("close", () => resolve(false));
    child.on("error", (error) => reject(new Error(`the table engine did not start: ${error.message}`)));
  });
  child.stdin.on("error", () => {});
  const exited = new Promise<void>((resolve) => child.once("exit", () => resolve()));
  const stop = (): Promise<void> => {
    child.stdin.end();
    return exited;
  };
  const unref = (): void => {
    for (const handle of [child, child.stdin as Socket, child.stdout as Socket, child.stderr as Socket]) handle.unref();
  };
  if (await listening) return { endpoint: `http://127.0.0.1:${port}`, stop, unref };
  await stop();
  return said.trim().split("\n").at(-1) || "no output";
}

function findBinary(): string {
  const name = `@dynoxide/${process.platform}-${process.arch}`;
  try {
    const binary = join(dirname(createRequire(import.meta.url).resolve(`${name}/package.json`)), "dynoxide");
    if (existsSync(binary)) return binary;
  } catch {
    // Not installed: the error below says what to do.
  }
  throw new Error(
    `no table engine for this platform (${name} is not installed); set DYNAMODB_ENDPOINT to DynamoDB or DynamoDB Local`,
  );
}

import { execFile, execFileSync } from "node:child_process";
import { EventEmitter } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll } from "vitest";
import { ensureTable } from "../../../local/storage/table.ts";
import type { StoreStatus } from "../../../shared/domain/store-status.ts";
import { statusDocument } from "../../../shared/domain/store-status.ts";
import { keyOf, storeKey } from "../../../shared/records/keys.ts";
import type { Item } from "../../../shared/records/write.ts";
import { tableClient } from "../../../shared/store/client.ts";
import { DynamoStore } from "../../../shared/store/dynamodb.ts";
import { bundleOf } from "../../support/servers/bundle.ts";
import { type Engine, startTableEngine } from "../../support/servers/table-engine.ts";
import { isFull } from "../../support/suite/size.ts";
import { runOn } from "./in-process.ts";

export interface Ran {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

const root = fileURLToPath(new URL("../../../", import.meta.url));
export const script = join(root, "cli", "cairn.ts");

/** The command as one file that Node can run. */
export const bundled = (): Promise<string> => bundleOf(script);

/** For a process that gets none of the test's environment. Without it, Node strips the types of each module at each start. */
export const compileCache = {
  NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE ?? join(root, "node_modules/.cache/node"),
};

type Run = (args: readonly string[], env?: Readonly<Record<string, string>>) => Promise<Ran>;

/** Without the variables that locate tables. */
const environment = () => {
  const { DYNAMODB_ENDPOINT: _, CAIRN_TABLE: __, CAIRN_DATA: ___, AWS_REGION: ____, ...rest } = process.env;
  return { ...compileCache, ...rest };
};

/** Runs `cairn <args>` in a process of its own. */
export const runCairn: Run = async (args, env) => {
  const file = await bundled();
  return new Promise((resolve) => {
    execFile(process.execPath, [file, ...args], { env: { ...environment(), ...env } }, (error, out, err) => {
      resolve({ code: error === null ? 0 : Number(error.code), out, err });
    });
  });
};

/** The commands that this process has started as processes, each with the names of its flags. */
const started = new Set<string>();

/**
 * The same in the test's process. A full run starts a process for the first call of each command with each set of flags. Not for
 * commands that need real files as input or output, signals, a data folder, or AWS settings other than the test's.
 */
export const callCairn: Run = async (args, env) => {
  const kind = args.filter((argument, i) => i === 0 || /^--[a-z-]+$/.test(argument)).join();
  if (isFull && !started.has(kind)) {
    started.add(kind);
    return runCairn(args, env);
  }
  const own = Object.assign(new EventEmitter(), {
    argv: [process.execPath, script, ...args],
    env: { ...environment(), ...env },
    stdout: new PassThrough(),
    stderr: new PassThrough(),
    versions: process.versions,
    cwd: () => root,
    exitCode: 0,
    exit() {},
    emitWarning: (warning: string) => void own.stderr.write(`${warning}\n`),
  });
  await runOn(own);
  return { code: own.exitCode, out: await text(own.stdout.end()), err: await text(own.stderr.end()) };
};

/** The arguments that a shell makes of a line that begins with `cairn`. */
export const argumentsOf = (line: string): readonly string[] =>
  execFileSync("bash", ["-c", `printf '%s\\0' ${line}`], { encoding: "utf8" })
    .split("\0")
    .slice(1, -1);

export interface CommandLine {
  /** An unused data folder. */
  readonly folder: string;
  readonly endpoint: string;
  /** Writes a file and returns its path. */
  file(name: string, content: string | StoreStatus): Promise<string>;
  /** Creates a table with the store's record and the given records. Returns `table:<name>@<endpoint>`. */
  table(name: string, record: Item, others?: readonly Item[]): Promise<string>;
  store(name: string): DynamoStore;
}

/** A folder and a table engine for the tests of a file. */
export const useCommandLine = (): CommandLine => {
  let folder = "";
  let engine: Engine | undefined;
  let client: ReturnType<typeof tableClient> | undefined;
  let endpoint = "";
  beforeAll(async () => {
    process.env.AWS_REGION ??= "us-east-1";
    process.env.AWS_ACCESS_KEY_ID ??= "local";
    process.env.AWS_SECRET_ACCESS_KEY ??= "local";
    folder = await mkdtemp(join(tmpdir(), "cairn-command-line-"));
    engine = await startTableEngine(await mkdtemp(join(folder, "engine-")));
    endpoint = engine.endpoint;
    client = tableClient(endpoint);
  });
  afterAll(async () => {
    client?.destroy();
    await engine?.stop();
    await rm(folder, { recursive: true, force: true });
  });
  const storeOf = (name: string): DynamoStore => {
    if (client === undefined) throw new Error("the engine is not there yet");
    return new DynamoStore(client, name);
  };
  return {
    get folder() {
      return folder;
    },
    get endpoint() {
      return endpoint;
    },
    async file(name, content) {
      const path = join(folder, name);
      await writeFile(path, typeof content === "string" ? content : JSON.stringify(statusDocument(content)));
      return path;
    },
    async table(name, record, others = []) {
      await ensureTable(endpoint, name);
      const items = [{ ...storeKey, ...record }, ...others].filter((item) => Object.keys(item).length > 2);
      for (const item of items) {
        const key = keyOf(item);
        await storeOf(name).commit([{ kind: "put", key, item, require: [] }]);
      }
      return `table:${name}@${endpoint}`;
    },
    store: storeOf,
  };
};

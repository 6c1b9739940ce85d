/** The shell of a user who runs the tests: its variables name a DynamoDB with jobs in the table `cairn`, and other things in use. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DynamoDB } from "@aws-sdk/client-dynamodb";
import { expect, onTestFinished } from "vitest";
import { awsEnvironment, setEnvironment } from "../../../local/storage/credentials.ts";
import { ensureTable } from "../../../local/storage/table.ts";
import { client } from "../http/client.ts";
import { startService } from "../servers/service.ts";
import { startTableEngine } from "../servers/table-engine.ts";
import { enqueueBodies } from "../steps/moves.ts";
import { root } from "./tags.ts";

export interface Run {
  /** Like a terminal, sends the signal to the whole group of processes. */
  signal(name: NodeJS.Signals): void;
  /** Resolves when all processes that print to it have ended. */
  readonly ended: Promise<{ readonly code: number | null; readonly output: string }>;
}

export interface UsersShell {
  /** The address that all variables but `DYNAMODB_ENDPOINT` name. It counts connections, and closes them. */
  readonly otherAddress: string;
  /** Runs Node in the repository. */
  run(args: readonly string[], moreEnv?: NodeJS.ProcessEnv): Run;
  /** The tables that are not the user's. */
  newTables(): Promise<readonly string[]>;
  /** The user's tables are as they were, no other is left, and nothing has used what the other variables name. */
  expectUntouched(): Promise<void>;
}

/** The arguments of `npm test`, without its reports, which belong to the run around this one. */
export const npmTest: readonly string[] = ["node_modules/vitest/vitest.mjs", "run", "--reporter=dot"];

/** The second one looks like a table of another run. */
const USERS_TABLES = ["cairn", "cairn-test-0123456789ab-table"];

/** For one test. */
export async function openUsersShell(): Promise<UsersShell> {
  const folder = mkdtempSync(join(tmpdir(), "cairn-shell-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  // As root, PostgreSQL runs as another user, in a folder below this one.
  chmodSync(folder, 0o755);
  const dataDir = join(folder, "data");
  mkdirSync(dataDir);

  const { endpoint, stop } = await startTableEngine(folder, false);
  onTestFinished(stop);
  setEnvironment(awsEnvironment(process.env, []));
  const dynamodb = new DynamoDB({ endpoint });
  onTestFinished(() => dynamodb.destroy());
  for (const name of USERS_TABLES) await ensureTable(endpoint, name);
  await sendJobs(endpoint);
  const tableNames = async () => (await dynamodb.listTables({})).TableNames ?? [];
  const usersItems = async () => (await dynamodb.scan({ TableName: "cairn", ConsistentRead: true })).Items;
  const before = await usersItems();
  expect(before?.length).toBeGreaterThan(2);

  let connections = 0;
  const other = createServer((socket) => {
    connections += 1;
    socket.destroy();
  });
  await once(other.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void other.close());
  const { port } = other.address() as AddressInfo;

  const ofThisRun = /^(SUITE|CI|NODE_OPTIONS|TABLE|VITEST.*|TEST_.*)$/;
  const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !ofThisRun.test(name)));
  const env = { ...inherited, ...variablesFor(port), DYNAMODB_ENDPOINT: endpoint, CAIRN_DATA: dataDir };
  return {
    otherAddress: `127.0.0.1:${port}`,
    // A run that is interrupted leaves its temporary folders.
    run: (args, moreEnv) => runNode(args, { ...env, TMPDIR: folder, ...moreEnv }),
    newTables: async () => (await tableNames()).filter((name) => !USERS_TABLES.includes(name)),
    async expectUntouched() {
      expect(await tableNames()).toEqual(USERS_TABLES);
      expect(await usersItems()).toEqual(before);
      expect({ connections, files: readdirSync(dataDir) }).toEqual({ connections: 0, files: [] });
    },
  };
}

/** Tests have queues with these names, too. */
const sendJobs = async (DYNAMODB_ENDPOINT: string): Promise<void> => {
  const service = await startService({ env: { DYNAMODB_ENDPOINT } });
  const c = client(service.baseUrl);
  for (const queue of ["orders", "reports"]) {
    await c.declare(queue);
    await enqueueBodies(c, queue, ["1", "2"]);
  }
  await service.stop();
};

const variablesFor = (port: number): NodeJS.ProcessEnv => {
  const url = `http://127.0.0.1:${port}`;
  const database = `postgres://shop@127.0.0.1:${port}/shop`;
  return {
    CAIRN_TABLE: "cairn",
    CAIRN_REPLICAS: "copy",
    CAIRN_URL: url,
    CAIRN_DATABASE: database,
    DATABASE_URL: database,
    STORE_URL: database,
    PGHOST: "127.0.0.1",
    PGPORT: String(port),
    MYSQL_URL: `mysql://shop@127.0.0.1:${port}/shop`,
    SQS_ENDPOINT: url,
    AWS_ENDPOINT_URL: url,
    AWS_ENDPOINT_URL_DYNAMODB: url,
  };
};

const runNode = (args: readonly string[], env: NodeJS.ProcessEnv): Run => {
  const child = spawn(process.execPath, args, { cwd: root, env, detached: true, stdio: ["ignore", "pipe", "pipe"] });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (chunk) => {
      output = (output + chunk).slice(-20_000);
    });
  }
  const ended = once(child, "close").then(([code]) => ({ code, output }));
  const signal = (name: NodeJS.Signals): void => {
    if (child.exitCode === null && child.signalCode === null) process.kill(-Number(child.pid), name);
  };
  onTestFinished(async () => {
    signal("SIGKILL");
    await ended;
  });
  return { signal, ended };
};

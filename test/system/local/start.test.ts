// tags: nightly

import { execFileSync, spawn, spawnSync } from "node:child_process";
import { mkdir, mkdtemp, readdir, readFile, readlink, rm, stat, writeFile } from "node:fs/promises";
import { get } from "node:http";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { DynamoDBClient, GetItemCommand, PutItemCommand } from "@aws-sdk/client-dynamodb";
import {
  CreateQueueCommand,
  GetQueueUrlCommand,
  ReceiveMessageCommand,
  SendMessageCommand,
  SQSClient,
} from "@aws-sdk/client-sqs";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { loadLambda } from "../../../local/handlers.ts";
import { StartFailure } from "../../../local/start-failure.ts";
import { ensureTable } from "../../../local/storage/table.ts";
import { table } from "../../../shared/resources.ts";
import { isAlive } from "../../support/servers/processes.ts";
import { type Service, type ServiceWanted, startEngines, startService } from "../../support/servers/service.ts";
import { startTableEngine } from "../../support/servers/table-engine.ts";
import { isFull } from "../../support/suite/size.ts";
import { tokenFileWith, tokenOf } from "../../support/token-file.ts";

/** These tests always use the local engines, even if the rest of the suite runs against another endpoint. */
const ownEngines = { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined, CAIRN_SCHEDULE_SECONDS: "0" };

let folder = "";
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "cairn-local-"));
});
afterAll(() => rm(folder, { recursive: true, force: true }));

async function started(wanted: ServiceWanted): Promise<Service> {
  const service = await startService({ ...wanted, env: { ...ownEngines, ...wanted.env } });
  onTestFinished(() => service.kill9());
  return service;
}

const repository = new URL("../../..", import.meta.url);

interface Run {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

function npmStart(args: readonly string[], env: Readonly<Record<string, string | undefined>>): Promise<Run> {
  const child = spawn(process.execPath, ["scripts/setup.mjs", "local/start.ts", ...args], {
    cwd: repository,
    env: { ...process.env, ...ownEngines, ...env },
  });
  let stdout = "";
  let stderr = "";
  child.stdout.on("data", (chunk) => {
    stdout += chunk;
  });
  child.stderr.on("data", (chunk) => {
    stderr += chunk;
  });
  return new Promise((resolve) => child.once("close", (code) => resolve({ code, stdout, stderr })));
}

describe("a start", () => {
  test("refuses a replica's table, and says how to promote it", async () => {
    const engine = await startTableEngine(await mkdtemp(join(folder, "replica-")), false);
    onTestFinished(() => engine.stop());
    await ensureTableThere(engine.endpoint);
    const client = new DynamoDBClient({ endpoint: engine.endpoint, ...local });
    const Item = { [table.partitionKey]: { S: "STORE" }, [table.sortKey]: { S: "STATUS" }, role: { S: "replica" } };
    await client.send(new PutItemCommand({ TableName: "cairn", Item }));
    client.destroy();
    const env = { CAIRN_DATA: join(folder, "replica"), PORT: "0", DYNAMODB_ENDPOINT: engine.endpoint };
    const { code, stderr } = await npmStart([], env);
    expect(code).toBe(1);
    expect(stderr).toContain(
      'the table "cairn" is a replica: to make it the primary, run `npm run -s cairn -- store promote --table cairn`',
    );
  });

  test("imports the records of version 0.1.0's table engine", async () => {
    const dataDir = await mkdtemp(join(folder, "older-"));
    const engine = await startTableEngine(dataDir);
    const env = { DYNAMODB_ENDPOINT: engine.endpoint };
    const older = await started({ dataDir: await mkdtemp(join(folder, "older-service-")), env });
    const body = "é\u{1f600}".repeat(1_000);
    const send = { method: "POST", headers: { "content-type": "application/json" } };
    await fetch(`${older.baseUrl}/queues/orders`, { method: "PUT" });
    await fetch(`${older.baseUrl}/queues/orders/messages`, { ...send, body: JSON.stringify({ messages: [{ body }] }) });
    await older.stop();
    await engine.stop();
    for (const _ of ["first start", "second start"]) {
      const service = await started({ dataDir });
      const browsed = await fetch(`${service.baseUrl}/queues/orders/messages`);
      expect(await browsed.json()).toMatchObject({ messages: [{ body }] });
      await service.stop();
    }
  });

  test("takes less than 40 times as long as a start of Node alone", async () => {
    const ratios: number[] = [];
    // The best of three, because the machine may pause during one of them.
    while (ratios.length < 3 && !ratios.some((ratio) => ratio < 40)) {
      const aloneMs = await msOf(async () => spawnSync(process.execPath, ["--eval", "0"]));
      const responseMs = await msOf(async () => {
        const { baseUrl } = await started({ dataDir: join(folder, `timed-${ratios.length}`) });
        expect(await (await fetch(`${baseUrl}/health`)).json()).toMatchObject({ status: "ok" });
      });
      ratios.push(responseMs / aloneMs);
    }
    expect(Math.min(...ratios)).toBeLessThan(40);
  });

  test("leases no message to a consumer that has hung up", async () => {
    const { baseUrl } = await started({ dataDir: join(folder, "hung-up") });
    const deliveries = `${baseUrl}/queues/orders/deliveries`;
    const post = { method: "POST", headers: { "content-type": "application/json" } };
    await fetch(`${baseUrl}/queues/orders`, { method: "PUT" });
    const signal = AbortSignal.timeout(300);
    const waiting = fetch(deliveries, { ...post, body: JSON.stringify({ waitSeconds: 20 }), signal });
    await expect(waiting).rejects.toThrow("aborted due to timeout");
    await fetch(`${baseUrl}/queues/orders/messages`, { ...post, body: '{"messages":[{"body":"coffee"}]}' });
    // Longer than any pause between two looks at the queue.
    await sleep(1_500);
    const response = await fetch(deliveries, post);
    expect(await response.json()).toMatchObject({ deliveries: [{ body: "coffee", deliveryCount: 1 }] });
  });

  test("prints its address and the console's, and listens only on this machine", async () => {
    const service = await started({ dataDir: join(folder, "one") });
    expect(await listeningAddresses(service.pids())).toEqual(new Set(["127.0.0.0/8"]));
    await expect
      .poll(() => service.output().trim().split("\n").sort())
      .toEqual([`Cairn listens on ${service.baseUrl}`, `Its console is at ${service.baseUrl}/console`]);
    expect(service.baseUrl).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/);
  });

  test("with another address and host name serves both, and refuses other names", async () => {
    const env = { CAIRN_HOST: "127.0.0.2", CAIRN_ALLOW_HOST: "cairn", CAIRN_TOKEN_FILE: tokenFileWith(tokenOf("ops")) };
    const service = await started({ env });
    const { hostname, port } = new URL(service.baseUrl);
    expect(hostname).toBe("127.0.0.2");
    const statusOf = (host: string) =>
      new Promise((resolve) => {
        get(`${service.baseUrl}/health`, { headers: { host } }, (response) => resolve(response.resume().statusCode));
      });
    const hosts = [`127.0.0.2:${port}`, "cairn:8080", "localhost:9000", "other:8080"];
    expect(await Promise.all(hosts.map(statusOf))).toEqual([200, 200, 200, 403]);
    await service.stop();
  });

  test("removes other users' access to the data folder and to the files of earlier starts", async () => {
    const dataDir = join(folder, "open");
    await mkdir(join(dataDir, "queues"), { recursive: true, mode: 0o755 });
    const old = [join(dataDir, "replica-copy.json"), join(dataDir, "queues", "fauxqs.db")];
    for (const file of old) await writeFile(file, "", { mode: 0o644 });
    const service = await started({ dataDir });
    expect((await fetch(`${service.baseUrl}/queues/orders`, { method: "PUT" })).status).toBe(201);
    const names = await readdir(dataDir, { recursive: true });
    const modes = await Promise.all(["", ...names].map(async (name) => (await stat(join(dataDir, name))).mode));
    expect(names).toEqual(expect.arrayContaining(["cairn.sqlite", "cairn.sqlite-wal", "queues/fauxqs.db"]));
    expect(modes.filter((mode) => (mode & 0o077) !== 0)).toEqual([]);
  });

  test.each([
    [".cairn", ["shop.mjs"]],
    [".", ["cairn.sqlite", "lock.db", "shop.mjs"]],
  ])("with its data in %s of a project, git sees %j", async (data, seen) => {
    const project = await mkdtemp(join(folder, "project-"));
    const git = (...args: string[]) => execFileSync("git", args, { cwd: project, encoding: "utf8" });
    git("init", "--quiet");
    await writeFile(join(project, "shop.mjs"), "");
    // As an earlier release has left it.
    await mkdir(join(project, data), { recursive: true, mode: 0o755 });
    await (await started({ dataDir: join(project, data) })).stop();

    const files = git("ls-files", "--others", "--exclude-standard").trim().split("\n");
    expect(files.filter((file) => !/-(wal|shm)$/.test(file))).toEqual(seen);
    expect((await stat(join(project, ".cairn")).catch(() => undefined))?.mode).toBe(data === "." ? undefined : 0o40700);
  });

  test("can run next to another service, and leaves no process after its stop", async () => {
    const [one, two] = await Promise.all([
      started({ dataDir: join(folder, "left") }),
      started({ dataDir: join(folder, "right") }),
    ]);
    expect(one.baseUrl).not.toBe(two.baseUrl);
    const pids = one.pids();
    expect(pids).toHaveLength(1);
    expect(await one.stop()).toBe(0);
    expect(pids.filter((pid) => isAlive(pid))).toEqual([]);
    expect((await fetch(`${two.baseUrl}/health`)).status).toBe(200);
  });

  test("ends at Ctrl-C", async () => {
    const terminal = spawn(process.execPath, ["scripts/setup.mjs", "local/start.ts"], {
      cwd: repository,
      env: { ...process.env, ...ownEngines, PORT: "0", CAIRN_DATA: join(folder, "interrupted") },
      detached: true,
    });
    const ended = new Promise((resolve) => terminal.once("close", resolve));
    await new Promise((resolve) => terminal.stdout.once("data", resolve));
    // A terminal signals the whole process group.
    process.kill(-(terminal.pid ?? 0), "SIGINT");
    expect(await ended).toBe(0);
  });

  test("names the missing file of a handler", async () => {
    const loading = loadLambda("queues/never-written");
    await expect(loading).rejects.toThrow(StartFailure);
    await expect(loading).rejects.toThrow("cannot load lambdas/queues/never-written.ts");
  });

  test("with --help prints every setting", async () => {
    const { code, stdout } = await npmStart(["--help"], {});
    expect(code).toBe(0);
    for (const name of [
      "PORT",
      "CAIRN_DATA",
      "CAIRN_TABLE",
      "DYNAMODB_ENDPOINT",
      "SQS_ENDPOINT",
      "CAIRN_SCHEDULE_SECONDS",
    ]) {
      expect(stdout).toContain(`[${name}]`);
    }
  });

  test("prints one line if it fails", async () => {
    const taken = createServer();
    await new Promise<void>((resolve) => taken.listen(0, "127.0.0.1", resolve));
    onTestFinished(() => void taken.close());
    const address = taken.address();
    const port = typeof address === "object" ? String(address?.port) : "";
    const file = join(folder, "file");
    await writeFile(file, "");
    const inUse = await started({ dataDir: join(folder, "used") });

    const failures = await Promise.all([
      npmStart([], { PORT: port, CAIRN_DATA: join(folder, "port") }),
      npmStart([], { PORT: "0", CAIRN_DATA: file }),
      npmStart([], { PORT: "0", CAIRN_DATA: join(file, "below") }),
      npmStart([], { PORT: "0", CAIRN_DATA: inUse.dataDir }),
      npmStart([], { PORT: "http", CAIRN_DATA: join(folder, "never") }),
      npmStart(["--prot", "1"], { CAIRN_DATA: join(folder, "never") }),
    ]);
    expect(failures.map(({ stderr }) => stderr)).toEqual([
      `cairn: port ${port} is in use: set PORT to another one\n`,
      expect.stringMatching(/^cairn: cannot write to the data folder .*\/file \(CAIRN_DATA\): .*\n$/),
      expect.stringMatching(/^cairn: cannot write to the data folder .*\/below \(CAIRN_DATA\): .*\n$/),
      expect.stringMatching(/^cairn: Cairn is already running on the data folder .*\/used: stop it, .*\n$/),
      expect.stringMatching(/^cairn: PORT must be .*\n$/),
      expect.stringMatching(/^cairn: unknown option '--prot'.*--port.*\n$/),
    ]);
    for (const { code, stdout } of failures) expect([code, stdout]).toEqual([1, ""]);
  });
});

describe("kill -9 of the engines that tests share", () => {
  test("never loses an acknowledged message", async () => {
    const dataDir = join(folder, "engines");
    const names = isFull ? ["first", "second", "third"] : ["first"];
    for (const name of names) {
      const engines = await startEngines({ dataDir });
      onTestFinished(() => engines.kill9());
      await ensureTableThere(engines.dynamodbEndpoint);
      await put(engines.dynamodbEndpoint, name);
      await send(engines.sqsEndpoint, name);
      await engines.kill9();
    }
    const engines = await startEngines({ dataDir });
    onTestFinished(() => engines.kill9());
    expect(await Promise.all(names.map((name) => has(engines.dynamodbEndpoint, name)))).toEqual(names.map(() => true));
    expect(await receiveAll(engines.sqsEndpoint)).toEqual([...names].sort());
  });
});

async function msOf(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await work();
  return performance.now() - beganMs;
}

/** The addresses on which these processes listen. */
async function listeningAddresses(pids: readonly number[]): Promise<ReadonlySet<string>> {
  const tables = await Promise.all(
    ["tcp", "tcp6"].map((name) => readFile(`/proc/net/${name}`, "utf8").catch(() => "")),
  );
  const sockets = new Set((await Promise.all(pids.map(socketsOf))).flat());
  const listening = tables.flatMap((text) =>
    text.split("\n").flatMap((line) => {
      const [, address = "", , state, , , , , , inode = ""] = line.trim().split(/\s+/);
      return state === "0A" && sockets.has(inode) ? [address.split(":")[0] ?? ""] : [];
    }),
  );
  return new Set(listening.map((address) => (/^.{6}7F$/.test(address) ? "127.0.0.0/8" : address)));
}

async function socketsOf(pid: number): Promise<readonly string[]> {
  const files = await readdir(`/proc/${pid}/fd`);
  const targets = await Promise.all(files.map((file) => readlink(`/proc/${pid}/fd/${file}`).catch(() => "")));
  return targets.flatMap((target) => /^socket:\[(\d+)\]$/.exec(target)?.[1] ?? []);
}

const local = { region: "us-east-1", credentials: { accessKeyId: "local", secretAccessKey: "local" } };
const keyOf = (name: string) => ({ [table.partitionKey]: { S: name }, [table.sortKey]: { S: name } });

async function ensureTableThere(endpoint: string): Promise<void> {
  process.env.AWS_REGION ??= local.region;
  process.env.AWS_ACCESS_KEY_ID ??= "local";
  process.env.AWS_SECRET_ACCESS_KEY ??= "local";
  await ensureTable(endpoint, "cairn");
}

async function put(endpoint: string, name: string): Promise<void> {
  await new DynamoDBClient({ ...local, endpoint }).send(new PutItemCommand({ TableName: "cairn", Item: keyOf(name) }));
}

async function has(endpoint: string, name: string): Promise<boolean> {
  const client = new DynamoDBClient({ ...local, endpoint });
  const answer = await client.send(new GetItemCommand({ TableName: "cairn", Key: keyOf(name), ConsistentRead: true }));
  return answer.Item !== undefined;
}

async function send(endpoint: string, text: string): Promise<void> {
  const client = new SQSClient({ ...local, endpoint });
  await client.send(new CreateQueueCommand({ QueueName: "commands" }));
  await client.send(new SendMessageCommand({ QueueUrl: `${endpoint}/000000000000/commands`, MessageBody: text }));
}

async function receiveAll(endpoint: string): Promise<readonly string[]> {
  const client = new SQSClient({ ...local, endpoint });
  await client.send(new GetQueueUrlCommand({ QueueName: "commands" }));
  const QueueUrl = `${endpoint}/000000000000/commands`;
  const answer = await client.send(new ReceiveMessageCommand({ QueueUrl, MaxNumberOfMessages: 10 }));
  return (answer.Messages ?? []).map((message) => message.Body ?? "").sort();
}

// tags: nightly
/** A real service whose writes the kernel refuses: see `limitFiles`. */
import { spawn, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { closeSync, openSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { type Client, client } from "../../support/http/client.ts";
import { eventually } from "../../support/poll.ts";
import { bodiesOf, countsOf, drain, enqueueBodies, expectOk, expectXa } from "../../support/steps/moves.ts";
import { bundled, compileCache, runCairn } from "../cli/cairn.ts";
import { limitFiles, newFolder, serviceOn } from "./rig.ts";

const script = await bundled();

const isFull = {
  status: 503,
  code: "unavailable",
  retryable: true,
  detail: expect.stringMatching(/^the disk is full.*free some space/),
};

const untilHealthy = (c: Client) => eventually(async () => expectOk(await c.health()), { withinMs: 120_000 });

const runLimited = (bytes: number, ...args: string[]) =>
  spawnSync("prlimit", [`--fsize=${bytes}:`, process.execPath, script, ...args], {
    encoding: "utf8",
    timeout: 120_000,
  });

it.each(["goes on when there is room", "is killed, and starts when there is room"])(
  "a service whose disk fills under load loses nothing that it has answered, and %s",
  async (ending) => {
    const dataDir = newFolder();
    const service = await serviceOn(dataDir, { env: { CAIRN_SCHEDULE_SECONDS: "1" } });
    let { c } = service;
    const kinds = ["small", "large", "transient", "stored"];
    for (const queue of [...kinds, "prepared"]) expectOk(await c.declare(queue), 201);
    expectXa(await c.prepare("1.01.", { enqueue: [{ queue: "prepared", messages: [{ body: "in doubt" }] }] }), "XA_OK");
    const session = await c.attached("sender", 3_600);
    const answered = new Map(kinds.map((kind) => [kind, [] as string[]]));
    const send = async (kind: string) => {
      const body = randomBytes(kind === "large" ? 30_000 : 50).toString("hex");
      const message = { body, ...(kind === "transient" && { deliveryMode: "transient" as const }) };
      const { problem } = await (kind === "stored" ? session.later : c).enqueue(kind, [message]);
      if (problem === undefined) answered.get(kind)?.push(body);
      else expect(problem).toMatchObject(isFull);
      return problem === undefined;
    };
    for (const kind of kinds) expect(await send(kind)).toBe(true);

    // First the log and then the file reach the limit, in the middle of a commit or a checkpoint.
    limitFiles(service.pids()[0], 1_500_000);
    const sendUntilRefused = async (kind: string) => {
      while (await send(kind));
    };
    await Promise.all([...kinds, ...kinds].map(sendUntilRefused));
    limitFiles(service.pids()[0], 0);
    for (let i = 0; i < 10; i++) for (const kind of kinds) expect(await send(kind)).toBe(false);
    expect((await c.commit("1.01.")).problem).toMatchObject(isFull);
    expect((await c.acquire("small")).problem).toMatchObject(isFull);
    expect((await c.health()).problem).toMatchObject(isFull);
    expect(await (await fetch(`${service.baseUrl}/metrics`)).text()).toContain("\ncairn_disk_full 1\n");
    const sqs = await fetch(service.baseUrl, {
      method: "POST",
      headers: { "x-amz-target": "AmazonSQS.SendMessage", "content-type": "application/x-amz-json-1.0" },
      body: JSON.stringify({ QueueUrl: `${service.baseUrl}/000000000000/small`, MessageBody: "refused" }),
    });
    expect([sqs.status, await sqs.text()]).toEqual([503, expect.stringContaining("the disk is full")]);
    expect((await bodiesOf(c, "small")).toSorted()).toEqual(answered.get("small")?.toSorted());
    expect(service.output()).toMatch(/cannot write .*cairn\.sqlite: the disk is full/);
    expect(service.output()).not.toMatch(/was answered|cannot (receive|delete)|unhandled|uncaught/);

    if (ending.startsWith("is killed")) {
      await service.kill9();
      ({ c } = await serviceOn(dataDir));
    } else {
      limitFiles(service.pids()[0], "unlimited");
      await untilHealthy(c);
      await expect.poll(service.output).toContain("has room again");
      for (const kind of kinds) expect(await send(kind)).toBe(true);
    }
    expectXa(await c.commit("1.01."), "XA_OK");
    expect(await bodiesOf(c, "prepared")).toEqual(["in doubt"]);
    for (const [kind, bodies] of answered) {
      const allThere = async () => expect(await bodiesOf(c, kind)).toEqual(expect.arrayContaining(bodies));
      await eventually(allThere, { withinMs: 120_000, everyMs: 300 });
      const { available } = await countsOf(c, kind);
      const drained = (await drain(c, kind)).map(({ body }) => body);
      expect(drained.length, kind).toBe(available);
      expect(drained.toSorted(), kind).toEqual(bodies.toSorted());
    }
  },
);

it("a service whose log can't grow goes on in the room that its file has", async () => {
  const dataDir = newFolder();
  const service = await serviceOn(dataDir);
  expectOk(await service.c.declare("q"), 201);
  for (let i = 0; i < 20; i++) await enqueueBodies(service.c, "q", ["waiting"]);
  limitFiles(service.pids()[0], statSync(join(dataDir, "cairn.sqlite-wal")).size);
  expect((await service.c.acquire("q", { settle: "none" })).problem).toMatchObject(isFull);
  await untilHealthy(service.c);
  expect(await drain(service.c, "q")).toHaveLength(20);
});

it("a service whose own output can't be written keeps running, and logs again when there is room", async () => {
  const folder = newFolder();
  const log = join(folder, "log");
  const output = openSync(log, "a");
  const child = spawn(process.execPath, [script, "start", "--port", "0", "--data", join(folder, "data")], {
    stdio: ["ignore", output, output],
    env: { ...compileCache, CAIRN_PARENT: String(process.pid) },
  });
  closeSync(output);
  const closed = once(child, "close");
  onTestFinished(async () => void (child.kill("SIGKILL") && (await closed)));
  const logged = () => readFileSync(log, "utf8");
  await expect.poll(logged, { timeout: 120_000 }).toContain("console");
  const c = client(/listens on (http:[\d.:/]+)/.exec(logged())?.[1] ?? "");
  limitFiles(child.pid, 0);
  expect((await c.declare("q")).problem).toMatchObject(isFull);
  expect(logged()).not.toContain("the disk is full");
  limitFiles(child.pid, "unlimited");
  await untilHealthy(c);
  expectOk(await c.declare("q"), 201);
  await expect.poll(logged).toContain("has room again");
});

it("a start, a backup and a restore on a full disk say so, and damage nothing", async () => {
  const [dataDir, backups, restored] = [newFolder(), newFolder(), newFolder()];
  const service = await serviceOn(dataDir);
  expectOk(await service.c.declare("q"), 201);
  const body = randomBytes(100_000).toString("hex");
  await enqueueBodies(service.c, "q", [body]);
  await service.stop();
  const refusal = (start: string) => ({
    status: 1,
    stderr: expect.stringMatching(`^[^\n]*${start}[^\n]*: the disk is full[^\n]*free some space[^\n]*\n$`),
  });

  expect(runLimited(0, "start", "--port", "0", "--data", dataDir)).toMatchObject(refusal("cannot open"));

  const backup = join(backups, "backup");
  writeFileSync(backup, "the last backup");
  expect(runLimited(50_000, "backup", backup, "--force", "--data", dataDir)).toMatchObject(refusal("cannot back up"));
  expect([readdirSync(backups), readFileSync(backup, "utf8")]).toEqual([["backup"], "the last backup"]);

  expect(await runCairn(["backup", backup, "--force", "--data", dataDir])).toMatchObject({ code: 0 });
  expect(runLimited(50_000, "restore", backup, "--data", restored)).toMatchObject(refusal("cannot restore"));
  expect(readdirSync(restored)).toEqual(["lock.db"]);

  expect(await bodiesOf((await serviceOn(dataDir)).c, "q")).toEqual([body]);
});

// tags: nightly needs-java
/** Bitronix drives PostgreSQL and Cairn through `examples/java/`, unchanged. A proxy before Cairn causes the faults. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from "vitest";
import { foreignAnswers } from "../../support/http/foreign-answers.ts";
import { startProxy } from "../../support/http/proxy.ts";
import { usePostgres } from "../../support/postgres.ts";
import { useService } from "../../support/service.ts";
import { bodiesOf, countsOf, drain, enqueueBodies, expectOk, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { delayedOn } from "../../support/steps/times.ts";

const example = join(import.meta.dirname, "../../../examples/java");
const service = useService();
const postgres = usePostgres("max_prepared_transactions=10");
const c = service.client;
const quickStart = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
/** As the README gives it. */
const classPath = /^export CLASSPATH=(\S+)$/m
  .exec(readFileSync(join(example, "README.md"), "utf8"))?.[1]
  ?.replaceAll("$jars", "/usr/share/java");
let folder = "";

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "cairn-java-"));
  const flags = [...quickStart.map((flag) => `-J${flag}`), "-cp", `${classPath}`, "-d", "classes"];
  const careless = readFileSync(join(example, "Shop.java"), "utf8")
    .replaceAll("Shop", "CarelessShop")
    .replaceAll("insert.executeUpdate();", "try { $& } catch (java.sql.SQLException ignored) {}");
  writeFileSync(join(folder, "CarelessShop.java"), careless);
  const sources = globSync([example, import.meta.dirname, folder].map((one) => join(one, "*.java")));
  await promisify(execFile)("javac", [...flags, ...sources], { cwd: folder });
  await postgres.pool.query(readFileSync(join(example, "tables.sql"), "utf8"));
  expectOk(await c.declare("orders"), 201);
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));
beforeEach(async () => {
  await postgres.pool.query("delete from orders; delete from shipments");
  await drain(c, "orders");
});

interface Reply {
  readonly status: number;
  readonly body: string;
}

interface Call {
  /** The last part of the path, such as `prepare`. A call of the session is `attach`, `renew` or `detach`. */
  readonly name: string;
  readonly isFirst: boolean;
  readonly body: string;
  forward(): Promise<Reply>;
  kill(): Promise<undefined>;
}

/** Runs the shop to its end. If `intercept` returns no reply, the connection breaks. */
async function shop(
  args: string,
  intercept = (call: Call): Promise<Reply | undefined> => call.forward(),
  main = "Shop",
) {
  const seen = new Set<string>();
  let child: ChildProcess | undefined;
  const proxy = createServer(async (request, response) => {
    const { method = "", url = "" } = request;
    if (request.headers.authorization !== "Bearer of-the-shop") return void response.writeHead(401).end("{}");
    const headers = Object.entries(request.headers).flatMap(([name, value]): [string, string][] =>
      /^(content-type|session|xid|idempotency)/.test(name) ? [[name, `${value}`]] : [],
    );
    // The shop may end in the middle of a keep-alive.
    const body = await text(request).catch(() => undefined);
    if (body === undefined) return;
    const ofSession = method === "DELETE" ? "detach" : "session" in request.headers ? "renew" : "attach";
    const name = url.startsWith("/sessions/") ? ofSession : url.replace(/.*\//, "");
    const isFirst = !seen.has(name);
    seen.add(name);
    const forward = async () => {
      const answer = await fetch(service.baseUrl + url, { method, headers, body: body || null });
      return { status: answer.status, body: await answer.text() };
    };
    const kill = async () => {
      child?.kill("SIGKILL");
      await closed;
      return undefined;
    };
    const reply = await intercept({ name, isFirst, body, forward, kill });
    if (reply === undefined) response.destroy();
    else response.writeHead(reply.status).end(reply.body);
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  onTestFinished(() => {
    child?.kill("SIGKILL");
    proxy.close().closeAllConnections();
  });
  const env = {
    PATH: process.env.PATH,
    CLASSPATH: classPath,
    CAIRN_TOKEN: "of-the-shop\n",
    CAIRN_URL: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`,
    JDBC_URL: `jdbc:postgresql://127.0.0.1:${postgres.env.PGPORT}/postgres?user=postgres`,
  };
  const java = spawn("java", [...quickStart, main, ...args.split(" ")], { cwd: folder, env });
  child = java;
  const closed = once(java, "close");
  const [stdout, stderr, [code, signal]] = await Promise.all([text(java.stdout), text(java.stderr), closed]);
  // Only a failed test shows this.
  console.log(stdout, stderr);
  return { exit: code ?? signal, stdout };
}

async function endDelays(): Promise<void> {
  const { messages } = expectOk(await c.browse("orders", { state: "delayed" }));
  expectOk(
    await c.endDelays(
      "orders",
      messages.map(({ sequence }) => sequence),
    ),
  );
}

const column = async (query: string) => (await postgres.pool.query({ text: query, rowMode: "array" })).rows.flat();

const state = async () => ({
  orders: await column("select item from orders order by item"),
  shipments: await column("select item from shipments order by item"),
  messages: await bodiesOf(c, "orders"),
  taken: await countsOf(c, "orders").then(({ leased, held }) => leased + held),
  preparedInPostgres: (await column("select gid from pg_prepared_xacts")).length,
  preparedInCairn: (await c.recover()).length,
  unprepared: expectOk(await c.call<{ branches: unknown[] }>("GET", "/dtx?state=active")).branches.length,
});
const nothing = {
  orders: [],
  shipments: [],
  messages: [],
  taken: 0,
  preparedInPostgres: 0,
  preparedInCairn: 0,
  unprepared: 0,
};

it("commits a row with its message, and rolls the message back with a refused row", async () => {
  const { exit, stdout } = await shop("order tea tea milk");

  expect(stdout).toMatch(/^ordered tea\nfailed: .*duplicate key.*\nordered milk\n$/s);
  expect(exit).toBe(1);
  expect(await state()).toEqual({ ...nothing, orders: ["milk", "tea"], messages: ["tea", "milk"] });
});

it("rolls the message back if the shop catches the error of its row", async () => {
  const { stdout } = await shop("order tea tea milk", undefined, "CarelessShop");

  expect(await state()).toEqual({ ...nothing, orders: ["milk", "tea"], messages: ["tea", "milk"] });
  expect(stdout).toMatch(/^ordered tea\nfailed: .*transaction is aborted.*\nordered milk\n$/s);
});

it("rolls both back in its recovery if the manager is killed before its decision", async () => {
  const killed = await shop("order tea", async ({ name, forward, kill }) => {
    const reply = await forward();
    return name === "prepare" ? kill() : reply;
  });
  expect(killed.exit).toBe("SIGKILL");
  expect(await state()).toEqual({ ...nothing, preparedInPostgres: 1, preparedInCairn: 1 });

  expect(await shop("recover")).toEqual({ exit: 0, stdout: "" });
  expect(await state()).toEqual(nothing);
});

it.each([
  { command: "order tea", queued: [], after: { orders: ["tea"], messages: ["tea"] } },
  { command: "ship", queued: ["tea"], after: { shipments: ["tea"] } },
])("commits both in its recovery if the manager is killed after its decision to $command", async (row) => {
  await enqueueBodies(c, "orders", row.queued);
  const killed = await shop(row.command, ({ name, forward, kill }) => (name === "commit" ? kill() : forward()));
  expect(killed.exit).toBe("SIGKILL");
  expect(await state()).toMatchObject({ preparedInCairn: 1 });

  expect(await shop("recover")).toEqual({ exit: 0, stdout: "" });
  expect(await state()).toEqual({ ...nothing, ...row.after });
});

it("writes one row for a message whose first lease is lost", async () => {
  await enqueueBodies(c, "orders", ["tea"]);
  const late = await shop("ship", async ({ name, forward }) => {
    const reply = await forward();
    if (name === "deliveries") await c.endLeases("orders", [JSON.parse(reply.body).deliveries[0].sequence]);
    return reply;
  });

  expect(await shop("ship")).toEqual({ exit: 0, stdout: "shipped tea\n" });
  expect(await state()).toEqual({ ...nothing, shipments: ["tea"] });
  expect(late).toEqual({ exit: 1, stdout: expect.stringContaining("can't be accepted any more") });
});

it("declares its queue, and backs off after a refused row", async () => {
  await postgres.pool.query("alter table shipments add constraint no_tea check (item <> 'tea')");
  onTestFinished(async () => {
    await postgres.pool.query("alter table shipments drop constraint no_tea");
    await endDelays();
  });
  // The shop's declaration resets what this one names.
  expectOk(await c.call("PATCH", "/queues/orders", { body: { declare: true, deadLetterQueue: null } }));
  await enqueueBodies(c, "orders", ["tea"]);
  for (let attempt = 1; attempt < 11; attempt++)
    expectOk(await c.release(idsOf(await take(c, "orders")), { delaySeconds: 0 }));
  const startMs = Date.now();

  expect((await shop("ship")).exit).toBe(1);
  expect((await delayedOn(c, "orders")).tea).toBeGreaterThanOrEqual(startMs + 768_000);
  expect(expectOk(await c.getQueue("orders"))).toMatchObject({ deadLetterQueue: "orders.dead-letters" });
});

it("the resource backs off when a branch fails, and commits none whose rollback got no answer", async () => {
  const proxy = await startProxy(service.baseUrl);
  const env = { PATH: process.env.PATH, CLASSPATH: classPath, CAIRN_URL: proxy.url };
  const codesOf = async (...calls: string[]) => {
    const running = promisify(execFile)("java", [...quickStart, "Calls"], { cwd: folder, env });
    running.child.stdin?.end(["declare", "start", "receive", ...calls].join("\n"));
    return (await running).stdout
      .match(/^-?\d+/gm)
      ?.slice(3)
      .map(Number);
  };
  onTestFinished(endDelays);
  await enqueueBodies(c, "orders", ["a", "b", "c"]);
  for (let attempt = 1; attempt < 11; attempt++)
    expectOk(await c.release(idsOf(await take(c, "orders", 3)), { delaySeconds: 0 }));

  expect(await codesOf("fail", "rollback")).toEqual([0, 0]);
  proxy.rule = (call) => call.endsWith("/messages") && { status: 502 };
  // XAER_RMFAIL, and XA_RBROLLBACK
  expect(await codesOf("send", "end")).toEqual([-7, 100]);
  let rollbacks = 0;
  proxy.rule = (call) =>
    (call.endsWith("/messages") || (call.endsWith("/rollback") && ++rollbacks <= 7)) && { status: 502 };
  expect(await codesOf("send", "end", "prepare")).toEqual([-7, 100, 100]);
  expect(Object.keys(await delayedOn(c, "orders"))).toEqual(["a", "b", "c"]);
});

it("repeats each call whose answer is lost, or is a gateway's error, and sends the message once", async () => {
  const ordered = await shop("order tea", async ({ name, isFirst, forward }) => {
    const reply = await forward();
    if (!isFirst) return reply;
    return name === "prepare" ? { status: 502, body: "<html>Bad Gateway</html>" } : undefined;
  });

  expect(ordered).toEqual({ exit: 0, stdout: "ordered tea\n" });
  expect(await state()).toEqual({ ...nothing, orders: ["tea"], messages: ["tea"] });
});

it("attaches a session again that has ended, and keeps it alive during the work", async () => {
  const renewals = new EventEmitter();
  const ordered = await shop("order tea", async ({ name, isFirst, forward }) => {
    if (name === "start" && isFirst) await c.detach("shop");
    if (name === "messages") await once(renewals, "200");
    const reply = await forward();
    if (name === "renew") renewals.emit(`${reply.status}`);
    // The shop then renews often, and yet its session does not expire on a busy machine.
    return name === "attach"
      ? { ...reply, body: JSON.stringify({ ...JSON.parse(reply.body), timeoutSeconds: 1 }) }
      : reply;
  });

  expect(ordered).toEqual({ exit: 0, stdout: "ordered tea\n" });
  expect(await state()).toEqual({ ...nothing, orders: ["tea"], messages: ["tea"] });
});

it("the resource passes on XA's other flags, and throws the codes of Cairn's refusals", async () => {
  expectOk(await c.prepare("9.ff.", { enqueue: [{ queue: "orders", messages: [{ body: "never" }] }] }));
  expectOk(await c.call("POST", "/dtx/9.ff./heuristic", { body: { outcome: "rollback" } }));
  const env = { PATH: process.env.PATH, CLASSPATH: classPath, CAIRN_URL: service.baseUrl };

  const { stdout } = await promisify(execFile)("java", [...quickStart, "Verbs"], { cwd: folder, env });

  const XA = { OK: 0, HEURRB: 6, RBROLLBACK: 100, RMERR: -3, NOTA: -4, INVAL: -5, DUPID: -8, OUTSIDE: -9 };
  expect(stdout.trimEnd().split("\n")).toEqual([
    `suspend, resume, join and one phase: ${XA.OK}`,
    `a send outside a transaction: ${XA.OUTSIDE}`,
    `a second start: ${XA.DUPID}`,
    `a send to a missing queue: ${XA.RMERR}`,
    `the end after it: ${XA.RBROLLBACK}`,
    `the end of an unknown branch: ${XA.NOTA}`,
    `a negative format id: ${XA.INVAL}`,
    `a commit after an operator's rollback: ${XA.HEURRB}`,
    `forget: ${XA.OK}`,
  ]);
  expect(await state()).toEqual({ ...nothing, messages: Array(3).fill('"thé"') });
});

it("the resource counts no answer that isn't Cairn's, and repeats the call", async () => {
  const proxy = await startProxy(service.baseUrl);
  const env = { PATH: process.env.PATH, CLASSPATH: classPath, CAIRN_URL: proxy.url };
  const java = spawn("java", [...quickStart, "Calls"], { cwd: folder, env });
  onTestFinished(() => void java.kill("SIGKILL"));
  const lines = createInterface(java.stdout)[Symbol.asyncIterator]();
  const make = async (call: string): Promise<string> => {
    java.stdin.write(`${call}\n`);
    return String((await lines.next()).value);
  };
  const answers = Object.entries(foreignAnswers);
  await enqueueBodies(c, "orders", Array(answers.length).fill("milk"));
  expect(await make("start")).toBe("0");

  for (const [call, route] of [
    ["attach", "/sessions/second"],
    ["declare", "/queues/orders"],
    // After a failed send, the resource itself refuses to prepare.
    ["prepare", "/prepare"],
    ["send", "/messages"],
    ["receive", "/deliveries"],
    ["receive", "/accept"],
    ["recover", "state=prepared"],
    ...["start", "end", "commit", "rollback", "forget"].map((verb) => [verb, `/${verb}`] as const),
  ] as const) {
    for (const [name, answer] of answers) {
      let attempts = 0;
      proxy.rule = (request) => request.endsWith(route) && ++attempts > 0 && answer;
      const said = answer.status === 303 ? "redirects to /sign-in" : "is not Cairn's answer";
      // XAER_RMFAIL
      expect([await make(call), attempts], `${route}: ${name}`).toEqual([expect.stringMatching(`^-7 .*${said}`), 7]);
    }
  }

  // XAER_RMERR would tell the manager that the branch was rolled back.
  const refusal = JSON.stringify({ code: "never-seen", detail: "a new refusal", retryable: false });
  proxy.rule = (request) => request.endsWith("/commit") && { status: 500, text: refusal };
  expect(await make("commit")).toBe("-7 a new refusal");

  proxy.rule = undefined;
  expect([await make("end"), await make("rollback")]).toEqual(["0", "0"]);
  java.stdin.end();
  await once(java, "close");
  expect(await state()).toEqual({ ...nothing, messages: Array(answers.length).fill("milk") });
});

// tags: slow
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { afterEach, beforeAll, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { embedCairn, startCairn } from "../../../local/index.ts";
import { page } from "../../../scripts/docs/markdown.ts";
import { eventually } from "../../support/poll.ts";
import { usePostgres } from "../../support/postgres.ts";
import { readme } from "../../support/readme.ts";
import { startService } from "../../support/servers/service.ts";
import { countsOf } from "../../support/steps/moves.ts";
import { tokenFileWith, tokenOf } from "../../support/token-file.ts";
import { useOwnService } from "./own-service.ts";
import { programsIn, runProgram, useProject } from "./programs.ts";

const service = useOwnService();
const postgres = usePostgres("fsync=on");
const app = useProject();

let kill = async (): Promise<unknown> => undefined;
// A consumer that still waits would get the message of the next test.
afterEach(() => kill());

/** Starts the code in a process of its own, whose errors fail the test's next look at the output. */
function start(code = "", env = {}): { readonly output: () => string; readonly ended: Promise<unknown> } {
  const file = join(app, "code.mts");
  writeFileSync(file, code);
  const child = spawn(process.execPath, ["--conditions=cairn-source", file], {
    env: { ...process.env, ...postgres.env, CAIRN_URL: service.baseUrl, ...env },
  });
  const ended = once(child, "close");
  kill = () => {
    child.kill("SIGKILL");
    return ended;
  };
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (chunk: Buffer) => {
      output += chunk;
    });
  }
  return { output: () => output, ended };
}

it("the README's program runs on PostgreSQL, and then with one changed line against `cairn start --database`", async () => {
  await postgres.pool.query("create database kept");
  const env = { ...postgres.env, PGDATABASE: "kept" };
  expect(await runProgram(readme.onPostgres, env)).toEqual({ stdout: readme.output, stderr: "" });

  const server = await startService({ env: { CAIRN_DATABASE: new URL("/kept", postgres.url).href } });
  onTestFinished(async () => void (await server.stop()));
  const printed = await runProgram(readme.whole, { ...env, CAIRN_URL: server.baseUrl });

  expect(printed).toEqual({ stdout: "receipt { order: 2 }\n", stderr: "" });
  expect(readme.whole.split("\n").filter((line) => !readme.onPostgres.includes(line))).toHaveLength(1);
});

const drizzleWorker = `
  import { openCairn } from "cairn-server";
  import { Reject } from "cairn-server/client";
  import { fromDrizzle } from "cairn-server/client/drizzle";
  import { drizzle } from "drizzle-orm/node-postgres";
  import { pgTable, text } from "drizzle-orm/pg-core";
  import pg from "pg";

  const orders = pgTable("orders", { item: text() });
  const pool = new pg.Pool();
  const { cairn, db } = await openCairn(fromDrizzle(drizzle({ client: pool })));
  const drinks = await cairn.queue<{ item: string }>("drinks").declare();
  process.once("SIGTERM", () => cairn.stop().then(() => pool.end()));

  db.consume(
    drinks,
    async ({ body: { item } }, tx) => {
      await tx.client.insert(orders).values({ item });
      if (item === "latte") throw new Error("no milk");
      if (item === "beer") throw new Reject("not on the menu");
      if (item === "cocoa") await new Promise(() => {}); // hangs
    },
    { concurrency: 5, handlerTimeoutSeconds: 2 },
  );

  await db.transaction(async (tx) => {
    for (const item of ["tea", "latte", "beer", "cocoa"]) await tx.send(drinks, { item }, { key: item });
  });`;

it("a worker with Drizzle keeps the jobs that throw, are rejected or hang, and another process retries one", async () => {
  await postgres.pool.query("create database drinks");
  const pool = new pg.Pool({ ...postgres.pool.options, database: "drinks" });
  onTestFinished(() => pool.end());
  await pool.query("create table orders (item text)");
  const cairn = await embedCairn(pool);
  onTestFinished(() => cairn.stop());
  const env = { ...postgres.env, PGDATABASE: "drinks" };
  const { output } = start(drizzleWorker, env);
  const drinks = cairn.queue("drinks");
  const jobs = () => Promise.all(["tea", "latte", "beer", "cocoa"].map((key) => drinks.job(key)));
  await expect
    .poll(jobs, { timeout: 100_000, interval: 200 })
    .toMatchObject([
      { state: "done" },
      { state: "retrying", error: "Error: no milk" },
      { state: "failed" },
      { state: "retrying", error: expect.stringContaining("handlerTimeoutSeconds") },
    ]);
  await kill();
  expect(output()).toContain("no milk");
  expect((await pool.query("select item from orders")).rows).toEqual([{ item: "tea" }]);

  expect(await drinks.job("beer")).toMatchObject({ error: "not on the menu" });
  expect(await drinks.retryJob("beer")).toBe(true);
  expect(await drinks.job("beer")).toMatchObject({ state: "waiting" });
});

it("after both changes, the README's program runs on an empty database, prints its receipt, and ends", async () => {
  await postgres.pool.query("create database empty");
  const { url, stop } = await startCairn();
  onTestFinished(stop);
  const { output, ended } = start(readme.whole, { CAIRN_URL: url, PGDATABASE: "empty" });

  expect([await ended, output()]).toEqual([[0, null], readme.output]);
});

beforeAll(async () => {
  const { output, ended } = start(readme.setup);
  await ended;
  expect(output()).toBe("");
});

/** Runs the first code of a page until it has paid its order, and Cairn has the commit too. Returns the order's id. */
async function pay(path: string, item: string): Promise<number> {
  const { output } = start(programsIn(page(path))[0]?.code);
  const paid = async () => {
    const { rows } = await postgres.pool.query("select id from orders where item = $1 and state = 'paid'", [item]);
    expect(rows, output()).toHaveLength(1);
    expect(await countsOf(service.client, "payments")).toEqual({ available: 0, leased: 0, held: 0 });
    return rows[0].id;
  };
  return eventually(paid, { withinMs: 120_000 });
}

it("once its queues exist, the README's code needs no more than the manual's limited token", async () => {
  const line = /^TOKEN (name=shop send=.*)$/m.exec(page("docs/operations/security.md"))?.[1];
  const { url, stop } = await startCairn({ tokenFile: tokenFileWith(tokenOf("root"), `${tokenOf("shop")} ${line}`) });
  onTestFinished(stop);
  const cairn = new Cairn({ url, token: tokenOf("root") });
  for (const name of ["payments", "receipts"]) await cairn.queue(name).declare();
  // A schema belongs to one service.
  const shop = readme.shop.replace("{ service:", '{ schema: "limited", service:');
  const { output } = start(shop, { CAIRN_URL: url, CAIRN_TOKEN: tokenOf("shop") });
  const state = async () => [output(), (await cairn.queue("receipts").stats()).available];
  await expect.poll(state, { timeout: 120_000 }).toEqual(["", 1]);
  await postgres.pool.query("delete from orders");
});

it("the code of the client's README pays an order", () => pay("client/README.md", "tea"));

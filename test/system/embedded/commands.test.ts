// tags: nightly
/** The `cairn` command beside an application that embeds the service. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { startConsole } from "../../../cli/console/console.ts";
import { argumentsOf, bundled, callCairn, compileCache, runCairn } from "../cli/cairn.ts";
import { run, startRelay, untilSaid } from "../cli/relay.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

async function listen(listener?: RequestListener): Promise<number> {
  const server = createServer(listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

/** An application with one job. */
async function withJob(table?: string) {
  const app = await newApp();
  const cairn = await app.embed(app.pool, { table });
  const queue = cairn.queue("jobs");
  await queue.declare();
  await queue.send("tea");
  return { ...app, cairn, queue };
}

describe("cairn console --database", () => {
  const start = async (database: string, ...args: readonly string[]) => {
    const command = [await bundled(), "console", "--port=0", `--database=${database}`, ...args];
    const program = run(process.execPath, command, compileCache);
    await untilSaid(program, "/console\n");
    return { ...program, url: String(/is at (\S+)\/console/.exec(program.output())?.[1]) };
  };

  it("shows and changes the application's queues, prints no password, and ends on SIGTERM", async () => {
    const app = await withJob();
    const { url, output, kill } = await start(app.url.replace("@", ":hunter2@"));
    const purge = (origin: string) => fetch(`${url}/queues/jobs/purge`, { method: "POST", headers: { origin } });

    expect(await (await fetch(`${url}/console`)).text()).toContain("<html");
    expect((await purge("http://other.test")).status).toBe(403);
    expect((await fetch(`${url}/queues/jobs`, { method: "DELETE" })).status).toBe(403);
    expect(await (await fetch(`${url}/queues/jobs/messages?limit=1`)).json()).toMatchObject({
      messages: [{ body: '"tea"' }],
    });
    const body = JSON.stringify({ paused: true });
    await fetch(`${url}/queues/jobs`, { method: "PATCH", headers: { "content-type": "application/json" }, body });
    await expect.poll(() => app.cairn.connection.call("GET", "/queues/jobs")).toMatchObject({ paused: true });
    expect((await purge(new URL(url).origin)).status).toBe(200);
    expect(await app.queue.stats()).toMatchObject({ available: 0 });
    expect(await kill("SIGTERM")).toBe(0);
    expect(output()).toMatch(/^(?!.*hunter2)The console of the schema cairn_service of /s);
  });

  it("with --table and --read-only, shows that store after the application has stopped, and refuses changes", async () => {
    const app = await withJob("other");
    await app.cairn.stop();
    const { url } = await start(app.url, "--table=other", "--read-only");

    expect(await (await fetch(`${url}/queues/jobs/purge`, { method: "POST" })).json()).toMatchObject({
      status: 403,
      detail: expect.stringContaining("read-only"),
    });
    expect(await (await fetch(`${url}/queues/jobs/messages`)).json()).toMatchObject({ messages: [{ body: '"tea"' }] });
  });

  it("changes no record, although its clock is a year ahead", async () => {
    const app = await withJob();
    await app.queue.send("milk", { deduplicationId: "milk" });
    await app.queue.schedule("tomorrow", "rice", { inSeconds: 86_400 });
    await app.cairn.stop();
    const records = async () => (await app.pool.query("select * from cairn_service.records order by pk, sk")).rows;
    const before = await records();
    vi.useFakeTimers({ toFake: ["setInterval", "clearInterval", "Date"], now: Date.now() + 365 * 86_400_000 });
    onTestFinished(() => void vi.useRealTimers());
    const { close } = await startConsole({ database: app.url, port: 0 });
    vi.advanceTimersByTime(600_000);
    await close();

    expect(await records()).toEqual(before);
  });

  it("says that a database has no store, and creates none", async () => {
    const app = await newApp();

    expect(await callCairn(["console", "--port=0", `--database=${app.url}`])).toMatchObject({
      code: 1,
      err: expect.stringMatching(/there is no store in the schema cairn_service .*check the URL and --table/),
    });
    expect((await app.pool.query("select from pg_namespace where nspname like 'cairn%'")).rows).toEqual([]);
  });

  it("ends with an error if its port is in use", async () => {
    const app = await withJob();

    expect(await runCairn(["console", `--port=${await listen()}`, `--database=${app.url}`])).toMatchObject({
      code: 1,
      err: expect.stringMatching(/in use.*--port/),
    });
  });

  it.each([
    [["--table=other"], "--table needs --database"],
    [["--database=URL", "--url=URL"], "--database and --url name two stores"],
    [["--database=URL", "--region=eu-west-1"], "--database and --region name two stores"],
    [["--database=shop"], "--database must"],
    [["--database=URL", "--table=a b"], "name"],
  ])("refuses %j", async (args, error) => {
    const { url } = await newApp();
    const { code, out, err } = await callCairn(["console", "--port=0", ...args.map((arg) => arg.replace("URL", url))]);

    expect({ hasFailed: code > 0, out, err }).toEqual({
      hasFailed: true,
      out: "",
      err: expect.stringContaining(error),
    });
  });
});

it("cairn cohort --database shows a cohort, and its next step retries it there, without printing the password", async () => {
  const { url, cairn } = await withJob("other");
  const rows = await cairn.queue("rows").declare();
  let id = "";
  await cairn.transaction(async (tx) => {
    const cohort = await tx.beginCohort("jobs", "report");
    await tx.send(rows, "row", { cohort });
    id = cohort.id;
  });
  for await (const job of rows.deliveries()) {
    await job.reject("the row has no price");
    break;
  }
  const database = `${url.replace("@", ":hunter2@")}?password=hunter2`;
  const { code, out, err } = await runCairn(["cohort", id, "--database", database, "--table=other"]);

  expect({ code, err, out }).toEqual({
    code: 2,
    err: "",
    out: expect.stringMatching(/^(?!.*hunter2).*1 failed.*no price/s),
  });
  const step = argumentsOf(String(/cairn retry .*other/.exec(out)));
  expect(await runCairn([...step, "--json"])).toMatchObject({ code: 0, out: expect.stringContaining('"redriven": 1') });
  expect(await cairn.cohort(id)).toMatchObject({ pending: 1 });
  expect((await runCairn(["cohort", id, "--database", url])).err).toContain("there is no store");
  expect((await callCairn(["verify", "--database", url])).err).toContain("--url");
});

describe("through a mount, with CAIRN_TOKEN", () => {
  const mounted = async () => {
    const app = await withJob();
    const authorize = ({ headers }: IncomingMessage) => headers.authorization === "Bearer secret";
    const port = await listen(app.cairn.console("/admin/cairn", { authorize }));
    return { ...app, env: { CAIRN_URL: `http://127.0.0.1:${port}/admin/cairn`, CAIRN_TOKEN: "secret" } };
  };

  it("cairn queues lists the queues, and says who has refused a wrong token", async () => {
    const { env } = await mounted();

    expect(await callCairn(["queues"], env)).toMatchObject({ code: 0, out: expect.stringMatching(/^jobs\s+1\s/m) });
    expect(await callCairn(["queues"], { ...env, CAIRN_TOKEN: "wrong" })).toMatchObject({
      code: 1,
      err: expect.stringContaining("authorize() has refused"),
    });
  });

  it("cairn relay hands over the rows of an outbox", async () => {
    const { env, url, pool, queue } = await mounted();
    const relay = startRelay({ ...env, DATABASE_URL: url });
    await untilSaid(relay, "Cairn relays from");
    await pool.query(`insert into cairn.cairn_outbox (queue, body) values ('jobs', '"milk"')`);

    await expect.poll(() => Array.fromAsync(queue.messages())).toMatchObject([{ body: "tea" }, { body: "milk" }]);
    expect(await relay.kill("SIGTERM")).toBe(0);
  });
});

// tags: nightly
/** The outages of `postgres/outages.test.ts` that leave statements hanging. An embedded service begins them with fewer connections. */
import { expect, it, onTestFinished } from "vitest";
import { run, untilSaid } from "../cli/relay.ts";
import { startWire } from "../postgres/rig.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();
const patiently = { timeout: 120_000, interval: 250 };

it("without its synchronous standby, it confirms no send, answers reads, and then gives up its extra connections", async () => {
  const app = await newApp();
  const queue = (await app.embed(app.pool, { retryForMs: 0 })).queue("jobs");
  await queue.declare();
  const waitFor = async (standby: string): Promise<void> => {
    await app.pool.query(`alter system set synchronous_standby_names = '${standby}'`);
    await app.pool.query("select pg_reload_conf()");
  };
  const send = (body: number) => queue.send(body, { deduplicationId: String(body) }).then(() => "sent", String);
  await waitFor("missing");
  onTestFinished(() => waitFor(""));
  // The server needs a moment to apply the setting.
  await expect.poll(() => queue.schedule("later", 1, { inSeconds: 600 }).catch(String), patiently).toMatch("Error");

  const bodies = Array.from({ length: 20 }, (_, n) => n);
  const sending = Promise.all(bodies.map(send));
  expect(await queue.stats()).toMatchObject({ leased: 0 });
  expect(await sending).not.toContain("sent");
  expect((await app.connections()).length).toBeLessThanOrEqual(7);
  await expect.poll(() => app.log.join(), patiently).toMatch("cannot use the schema");

  await waitFor("");
  await expect.poll(() => Promise.all(bodies.map(send)), patiently).toEqual(bodies.map(() => "sent"));
  expect(await queue.stats()).toMatchObject({ available: 20 });
  await expect.poll(async () => (await app.connections()).length, patiently).toBeLessThanOrEqual(3);
});

it("when its connections fall silent, it opens others, and each send arrives once", async () => {
  const app = await newApp();
  const wire = await startWire(app.server);
  const cairn = await app.embed(app.newPool({ port: wire.server.connection.port }), { retryForMs: 120_000 });
  const queue = cairn.queue("jobs");
  await queue.declare();
  const handled: unknown[] = [];
  queue.consume(({ body }) => void handled.push(body), { onError() {} });
  await queue.send(0);
  await expect.poll(() => queue.stats(), patiently).toMatchObject({ available: 0, leased: 0 });
  wire.silence();
  await Promise.all([1, 2, 3].map((body) => queue.send(body)));

  await expect.poll(() => handled.toSorted(), patiently).toEqual([0, 1, 2, 3]);
  await expect.poll(() => queue.stats(), patiently).toMatchObject({ available: 0, leased: 0 });
});

it("a process ends after stop(), although the server never closes the store's connections", async () => {
  const app = await newApp();
  const code = `import { embedCairn } from "cairn-server";
    import pg from "pg";
    const cairn = await embedCairn(new pg.Pool({ connectionString: "${app.url}" }));
    process.once("SIGTERM", () => cairn.stop({ withinMs: 100 }));
    console.log("started");`;
  const args = ["--conditions=cairn-source", "--input-type=module", "--eval", code];
  const program = run(process.execPath, args, process.env as Record<string, string>);
  await untilSaid(program, "started");
  const ofStore = "select pid from pg_stat_activity where application_name = 'cairn' and datname = current_database()";
  await expect.poll(async () => (await app.pool.query(`${ofStore} and query like 'LISTEN%'`)).rowCount).toBe(1);
  for (const { pid } of (await app.pool.query(ofStore)).rows) {
    process.kill(pid, "SIGSTOP");
    onTestFinished(() => void process.kill(pid, "SIGCONT"));
  }

  const ended = program.kill("SIGTERM");
  await expect.poll(() => Promise.race([ended, "running"]), { timeout: 60_000 }).toBe(0);
});

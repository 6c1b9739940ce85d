import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it } from "vitest";
import { withDynamo } from "../../client/src/dynamodb.ts";
import { Cairn } from "../../client/src/index.ts";
import { withPostgres } from "../../client/src/postgres.ts";
import { freePort } from "../../local/storage/free-port.ts";
import { usePostgres } from "../support/postgres.ts";
import { startService } from "../support/servers/service.ts";
import { useDynamo } from "./dynamo.ts";

const postgres = usePostgres();
const dynamo = useDynamo();
const args = ["--push", `work=${new URL("./pushed-victim.ts", import.meta.url)}`];
const options = { recoverEverySeconds: 0, table: "items" };
const steps = ["before prepare", "after prepare", "before commit", "after commit"];
const bodiesOf = (step: string) => [1, 2, 3].map((n) => `${step} ${n}`);

it.concurrent.for([
  {
    name: "postgres",
    create: () => postgres.pool.query("create table items (item text)"),
    open: (cairn: Cairn) => withPostgres(cairn, postgres.pool, options),
    rows: async () => (await postgres.pool.query("select item from items")).rows,
  },
  {
    name: "dynamodb",
    create: () => dynamo.createTable("items"),
    open: (cairn: Cairn) => withDynamo(cairn, dynamo.client(), options),
    rows: () => dynamo.scan("items"),
  },
])(
  "db.handler writes each row once, in the order of its group, while the dispatcher is killed: $name",
  { timeout: 400_000 },
  async (database, { expect, onTestFinished }) => {
    await database.create();
    const dataDir = mkdtempSync(join(tmpdir(), "cairn-pushed-"));
    const wanted = {
      dataDir,
      args,
      port: await freePort(),
      env: { ...postgres.env, ...dynamo.env, DATABASE: database.name },
    };
    let service = await startService(wanted);
    onTestFinished(() => service.stop().then(() => rmSync(dataDir, { recursive: true })));
    const cairn = new Cairn({ url: service.baseUrl, retryForMs: 120_000 });
    for (const name of ["work", "answers"]) await cairn.queue(name).create();
    const bodiesOn = async (queue: string) => {
      const { messages } = await cairn.connection.call<{ messages: { body: string }[] }>(
        "GET",
        `/queues/${queue}/messages?limit=100`,
      );
      return messages.map(({ body }) => JSON.parse(body));
    };

    for (const step of steps) {
      const messages = bodiesOf(step).map((body, at) => ({
        body,
        group: step,
        ...(at === 1 && { headers: { killAt: step } }),
      }));
      const sending = cairn.queue("work").sendAll(messages);
      await expect.poll(service.pids, { timeout: 120_000 }).toEqual([]);
      service = await startService(wanted);
      await sending;
    }
    const db = await database.open(cairn);
    // The lease of a killed dispatcher lasts a minute.
    await expect
      .poll(() => db.recoveryHandler().then(() => bodiesOn("answers")), { interval: 2_000, timeout: 180_000 })
      .toHaveLength(12);

    expect(await bodiesOn("work")).toEqual([]);
    expect((await database.rows()).flatMap(({ item }) => item ?? []).sort()).toEqual(steps.flatMap(bodiesOf).sort());
    const answers = await bodiesOn("answers");
    for (const step of steps)
      expect(answers.filter(({ group }) => group === step).map(({ body }) => body)).toEqual(bodiesOf(step));
  },
);

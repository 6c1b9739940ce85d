// tags: slow nightly-on-mariadb needs-time
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it } from "vitest";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { Cairn } from "../../../client/src/index.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { startService } from "../../support/servers/service.ts";
import { isFull, sampleOf } from "../../support/suite/size.ts";
import { useDynamo } from "../support/dynamo.ts";
import { databaseName, driver, isPostgres } from "../support/sql/database.ts";
import { useSqlServer } from "../support/sql/server.ts";

const sql = useSqlServer();
const dynamo = useDynamo();
const args = ["work", "batches", "long"].flatMap((queue) => [
  "--push",
  `${queue}=${new URL("./pushed-victim.ts", import.meta.url)}`,
]);
const options = { recoverEverySeconds: 0 };
const steps = ["before prepare", "after prepare", "before commit", "after commit"];
/** Each kill costs a start. These two leave a batch in doubt: without its rows, and with them. */
const stepsOfBatches = ["after prepare", "before commit"];
const bodiesOf = (step: string) => [1, 2, 3].map((n) => `${step} ${n}`);
const batchOf = (step: string) => bodiesOf(`in a batch, ${step}`);
const longJobsOf = (step: string) => bodiesOf(`a long job, ${step}`);

/** The lease of a killed dispatcher lasts a minute. */
const aMinuteAhead = { NODE_OPTIONS: "--import=data:text/javascript,Date.now=(now=>()=>now()+60000)(Date.now)" };

const databases = [
  {
    name: databaseName,
    every: 1,
    create: () => sql.pool.query("create table orders (item text)"),
    open: (cairn: Cairn) => driver.open(cairn, sql.pool, options),
    rows: async () => (await driver.rows(sql.pool, "select item from orders")).map(([item]) => ({ item })),
  },
  {
    name: "dynamodb",
    // These still leave a transaction in doubt with its rows, and one without.
    every: 2,
    create: () => dynamo.createTable("items"),
    open: (cairn: Cairn) => withDynamo(cairn, dynamo.client(), { ...options, table: "items" }),
    rows: () => dynamo.scan("items"),
  },
].filter(({ name }) => isPostgres || name === databaseName);

it.concurrent.for(databases)(
  "db.handler, db.batchHandler and db.longHandler write each row once unless its job is cancelled, and keep the order of a group, while the dispatcher is killed: $name",
  async (database, { expect, onTestFinished }) => {
    await database.create();
    const dataDir = mkdtempSync(join(tmpdir(), "cairn-pushed-"));
    const wanted = {
      dataDir,
      args,
      port: await freePort(),
      env: { SQL_SETTINGS: JSON.stringify(sql.settings), ...dynamo.env, DATABASE: database.name },
    };
    let service = await startService(wanted);
    onTestFinished(() => service.stop().then(() => rmSync(dataDir, { recursive: true })));
    const cairn = new Cairn({ url: service.baseUrl, retryForMs: 120_000 });
    for (const name of ["work", "batches", "long", "answers", "cancels"]) await cairn.queue(name).declare();
    const bodiesOn = async (queue: string) => {
      const { messages } = await cairn.connection.call<{ messages: { body: string }[] }>(
        "GET",
        `/queues/${queue}/messages?limit=100`,
      );
      return messages.map(({ body }) => JSON.parse(body));
    };

    const sends = sampleOf(
      [
        ...steps.map((step) => ({ queue: "work", step, sent: bodiesOf(step).map((body) => ({ body, group: step })) })),
        // Without a group, the messages of one send share an event.
        ...stepsOfBatches.map((step) => ({ queue: "batches", step, sent: batchOf(step).map((body) => ({ body })) })),
        ...(isFull ? steps : ["before commit"]).map((step) => ({
          queue: "long",
          step,
          sent: longJobsOf(step).map((body) => ({ body })),
        })),
        // The second job kills the function while the commit of the first is held.
        ...(isFull ? steps : []).map((step) => ({
          queue: "work",
          step,
          sent: bodiesOf(`in one event, ${step}`).map((body) => ({ body })),
        })),
      ],
      database.every,
    );
    for (const killAt of ["before prepare", "after prepare"]) {
      const key = `cancel ${killAt}`;
      const sending = cairn.queue("work").send(key, { key, headers: { killAt } });
      await expect.poll(service.pids, { timeout: 120_000 }).toEqual([]);
      service = await startService(wanted);
      await sending;
    }
    expect(await bodiesOn("cancels")).toEqual(["cancelled", "too-late"]);
    for (const [n, { queue, step, sent }] of sends.entries()) {
      const messages = sent.map((message, at) => ({ ...message, ...(at === 1 && { headers: { killAt: step } }) }));
      const sending = cairn.queue(queue).sendAll(messages);
      await expect.poll(service.pids, { timeout: 120_000 }).toEqual([]);
      service = await startService(
        n < sends.length - 1 ? wanted : { ...wanted, env: { ...wanted.env, ...aMinuteAhead } },
      );
      await sending;
    }
    const db = await database.open(cairn);
    const all = ["cancel after prepare", ...sends.flatMap(({ sent }) => sent.map(({ body }) => body))].sort();
    await expect
      .poll(() => db.recoveryHandler().then(() => bodiesOn("answers")), { interval: 1_000, timeout: 180_000 })
      .toHaveLength(all.length);

    expect(await Promise.all(["work", "batches", "long"].map(bodiesOn))).toEqual([[], [], []]);
    expect((await database.rows()).flatMap(({ item }) => item ?? []).sort()).toEqual(all);
    expect(await cairn.queue("work").outcome("cancel before prepare")).toMatchObject({ cancelled: true });
    const answers = await bodiesOn("answers");
    expect(answers.map(({ body }) => body).sort()).toEqual(all);
    for (const { step } of sends.filter(({ queue }) => queue === "work"))
      expect(answers.filter(({ group }) => group === step).map(({ body }) => body)).toEqual(bodiesOf(step));
  },
);

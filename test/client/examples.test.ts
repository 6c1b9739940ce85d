// tags: nightly
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import ts from "typescript";
import { afterEach, beforeAll, beforeEach, expect, it, vi } from "vitest";
import { DynamoTransactions } from "../../client/src/dynamodb.ts";
import { Cairn } from "../../client/src/index.ts";
import { Transactions } from "../../client/src/postgres.ts";
import { Queue } from "../../client/src/queues/queue.ts";
import { startCairn } from "../../local/index.ts";
import { usePostgres } from "../support/postgres.ts";
import { useExamples } from "./examples.ts";
import { useDynamo } from "./support/dynamo.ts";
import { generatedPrisma } from "./support/prisma.ts";

const { documented, examples, compilerOptions, scripts } = useExamples();
symlinkSync(await generatedPrisma(), join(scripts, "generated"));

const postgres = usePostgres("fsync=on");
const dynamo = useDynamo();
const consumed: Promise<void>[] = [];

beforeAll(async () => {
  // The examples that call a separate service share its store with those that embed one.
  const service = await startCairn({ database: postgres.url });
  vi.stubEnv("CAIRN_URL", service.url);
  vi.stubEnv("DATABASE_URL", postgres.url);
  for (const [name, value] of Object.entries({ ...postgres.env, ...dynamo.env })) vi.stubEnv(name, value);
  await dynamo.createTable("shop");
  const cairn = new Cairn();
  await Promise.all(["orders", "payments", "receipts"].map((name) => cairn.queue(name).declare()));
  await cairn.exchange("events").create({ type: "topic" });
  await cairn.exchange("events").bind("receipts", "#");
  await postgres.pool.query("create table orders (id serial primary key, item text)");
  return service.stop;
});

beforeEach(async () => {
  vi.spyOn(console, "log").mockReturnValue();
  vi.spyOn(console, "error").mockReturnValue();
  vi.spyOn(pg, "Pool");
  vi.spyOn(Cairn.prototype, "queue");
  vi.spyOn(Transactions.prototype, "start");
  vi.spyOn(DynamoTransactions.prototype, "start");
  // Consumers stop after their first message.
  const { consumeWith: consume } = Queue.prototype;
  vi.spyOn(Queue.prototype, "consumeWith").mockImplementation(function (this: Queue, run, options, database) {
    const runOnce: typeof run = (...given) => {
      void consumer.stop();
      return run(...given);
    };
    const consumer = consume.call(this, runOnce, { ...options, batchSize: 1, waitSeconds: 0 }, database);
    consumed.push(consumer.done);
    return consumer;
  });
  await new Cairn().queue("orders").send({ item: "coffee" });
});

afterEach(() => vi.restoreAllMocks());

it("every exported name and method has an example, except the types that the examples of methods show", () => {
  const ofMethods = /(Options|Settings|Credentials|Status|PushHandler)$/;
  expect(documented.filter(({ name, isShown }) => !isShown && !ofMethods.test(name)).map(({ name }) => name)).toEqual(
    [],
  );
});

it("the examples have the right types", () => {
  const files = examples.map(({ file }) => file);
  const program = ts.createProgram(files, compilerOptions);
  const problems = files.flatMap((file) => program.getSemanticDiagnostics(program.getSourceFile(file)));

  expect(ts.formatDiagnostics(problems, ts.createCompilerHost(compilerOptions))).toBe("");
});

// Those for MySQL run in `databases/mysql/examples.test.ts`.
it.each(examples.filter(({ needsMysql }) => !needsMysql))("the example of $name runs", async ({ file }) => {
  const listeners = process.listeners("SIGTERM");
  await import(file);
  await Promise.all(consumed.splice(0));
  for (const listener of process.listeners("SIGTERM").filter((added) => !listeners.includes(added))) {
    process.off("SIGTERM", listener);
    await listener("SIGTERM");
  }
  const databases = vi.mocked(Transactions.prototype.start).mock.contexts as Transactions<unknown>[];
  const tables = vi.mocked(DynamoTransactions.prototype.start).mock.contexts as DynamoTransactions[];
  await Promise.all([...databases, ...tables].map((db) => db.stop()));
  // Any other embedded service ends with its pool.
  const clients = vi.mocked(Cairn.prototype.queue).mock.contexts as Cairn[];
  await Promise.all(clients.map((cairn) => cairn.stop()));
  const pools = vi.mocked(pg.Pool).mock.instances;
  await Promise.all(pools.map((pool) => pool.ended || pool.end()));

  expect(console.error).not.toHaveBeenCalled();
});

/** Runs the shop on this machine, in the place of AWS. */
import { readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { DynamoDB, paginateScan } from "@aws-sdk/client-dynamodb";
import { Cairn } from "cairn-client";
import pg from "pg";
import { startCairn } from "../../local/index.ts";
import { Workers } from "../../local/push/workers.ts";
import { awsEnvironment, setEnvironment } from "../../local/storage/credentials.ts";
import { startPostgres, urlOf } from "../../test/support/servers/postgres.ts";
import { dropSettings } from "../../test/support/servers/shell-settings.ts";
import { startTableEngine } from "../../test/support/servers/table-engine.ts";

const helpText = `Usage: npm run example:serverless -- [--postgres] [--orders N]

Starts a DynamoDB API and Cairn in memory, and places N orders (default: 20). Cairn pushes them
through the shop's functions. The exit code is 0 if each order has one payment and one receipt.

  --postgres   runs the shop that has PostgreSQL, on temporary data`;

const queues = ["payments", "receipts"];
const CUSTOMERS = 3;
const TIMEOUT_MS = 30_000;
/** Longer than a lease. */
const STUCK_AFTER_MS = 120_000;

/** Counts the orders that have one payment and one receipt. */
type CountDone = () => Promise<number>;

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      orders: { type: "string", default: "20" },
      postgres: { type: "boolean" },
      help: { type: "boolean", short: "h" },
    },
  });
  if (values.help) return console.log(helpText);
  const orders = Number(values.orders);
  if (!Number.isInteger(orders) || orders < 1) throw new Error("--orders must be a whole number from 1");

  dropSettings();
  console.log(`starting ${values.postgres ? "PostgreSQL" : "a DynamoDB API"}, Cairn and the functions…`);
  const countDone = await (values.postgres ? startDatabase() : startTable());
  const moduleOf = (name: string): URL =>
    new URL(`${values.postgres ? "postgres/" : ""}functions/${name}.ts`, import.meta.url);
  const service = await startCairn({ push: Object.fromEntries(queues.map((name) => [name, moduleOf(name)])) });
  for (const name of queues) await new Cairn({ url: service.url }).queue(name).declare();

  const order = functionOf(moduleOf("order"), service.url);
  let placed = 0;
  const customer = async (): Promise<void> => {
    while (placed < orders) await order({ id: String(++placed), item: "coffee" });
  };
  await Promise.all(Array.from({ length: CUSTOMERS }, customer));
  console.log(`${orders} orders placed`);
  // In AWS, CairnRecovery calls it each minute.
  if (values.postgres) await functionOf(moduleOf("recovery"), service.url)({});

  for (let done = 0, changedAtMs = Date.now(); done < orders; await sleep(250)) {
    const now = await countDone();
    if (now > done) [done, changedAtMs] = [now, Date.now()];
    if (Date.now() > changedAtMs + STUCK_AFTER_MS)
      throw new Error(`only ${done} orders have one payment and one receipt`);
  }
  console.log(`${orders} orders have exactly one payment and one receipt`);
  await service.stop();
}

/** As in Lambda, each concurrent call has an instance of its own, and the client knows that it can't work in the background. */
function functionOf(module: URL, cairnUrl: string): (event: object) => Promise<unknown> {
  const env = { ...process.env, CAIRN_URL: cairnUrl, AWS_LAMBDA_FUNCTION_NAME: "shop" };
  const workers = new Workers(module.href, env, console.error);
  return (event) => {
    const facts = { functionName: "shop", deadlineMs: Date.now() + TIMEOUT_MS };
    return workers.invoke(JSON.stringify(event), facts, AbortSignal.timeout(TIMEOUT_MS));
  };
}

/** Also points the AWS SDK at it, in this thread and in those of the functions. */
async function startTable(): Promise<CountDone> {
  const { endpoint } = await startTableEngine(tmpdir(), false);
  setEnvironment({
    ...awsEnvironment({}, []),
    AWS_ENDPOINT_URL_DYNAMODB: endpoint,
    AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "false",
    TABLE: "shop",
  });
  const client = new DynamoDB({ endpoint });
  await client.createTable({
    TableName: "shop",
    BillingMode: "PAY_PER_REQUEST",
    AttributeDefinitions: [{ AttributeName: "id", AttributeType: "S" }],
    KeySchema: [{ AttributeName: "id", KeyType: "HASH" }],
  });
  return async () => {
    const pages = await Array.fromAsync(paginateScan({ client }, { TableName: "shop" }));
    return pages
      .flatMap(({ Items = [] }) => Items)
      .filter(({ payments, receipts }) => payments?.N === "1" && receipts?.N === "1").length;
  };
}

async function startDatabase(): Promise<CountDone> {
  const server = await startPostgres();
  setEnvironment({ DATABASE_URL: urlOf(server) });
  const pool = new pg.Pool(server.connection);
  await pool.query(readFileSync(new URL("postgres/tables.sql", import.meta.url), "utf8"));
  const done = "select from orders join receipts on order_id = id where payments = 1 group by id having count(*) = 1";
  return async () => (await pool.query(done)).rows.length;
}

await main().catch((error: Error) => {
  // The error of a function has only a stack.
  console.error(`example: ${error.message ?? error.stack}`);
  process.exitCode = 1;
});
// The database ends with this process.
process.exit();

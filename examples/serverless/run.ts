/** Runs the shop on this machine, in the place of AWS. */
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { DynamoDB, paginateScan } from "@aws-sdk/client-dynamodb";
import { Cairn } from "cairn-client";
import { startCairn } from "../../local/index.ts";
import { awsEnvironment, setEnvironment } from "../../local/storage/credentials.ts";
import { startTableEngine } from "../../local/storage/table-engine.ts";

const helpText = `Usage: npm run example:serverless -- [--orders N]

Starts a DynamoDB API and Cairn in memory, and places N orders (default: 20). Cairn pushes them
through the shop's functions. The exit code is 0 if each order has one payment and one receipt.`;

const queues = ["payments", "receipts"];
/** Longer than a lease. */
const STUCK_AFTER_MS = 120_000;

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: { orders: { type: "string", default: "20" }, help: { type: "boolean", short: "h" } },
  });
  if (values.help) return console.log(helpText);
  const orders = Number(values.orders);
  if (!Number.isInteger(orders) || orders < 1) throw new Error("--orders must be a whole number from 1");

  console.log("starting a DynamoDB API, Cairn and the functions…");
  const client = await startTable();
  const push = Object.fromEntries(queues.map((name) => [name, new URL(`functions/${name}.ts`, import.meta.url)]));
  const service = await startCairn({ push });
  setEnvironment({ CAIRN_URL: service.url });
  for (const name of queues) await new Cairn().queue(name).create();

  const { handler: order } = await import("./functions/order.ts");
  for (let id = 1; id <= orders; id++) await order({ id: String(id), item: "coffee" });
  console.log(`${orders} orders placed`);

  for (let done = 0, changedAtMs = Date.now(); done < orders; await sleep(250)) {
    const now = await countDone(client);
    if (now > done) [done, changedAtMs] = [now, Date.now()];
    if (Date.now() > changedAtMs + STUCK_AFTER_MS)
      throw new Error(`only ${done} orders have one payment and one receipt`);
  }
  console.log(`${orders} orders have exactly one payment and one receipt`);
  await service.stop();
}

/** Also points the AWS SDK at it, in this thread and in those of the functions. */
async function startTable(): Promise<DynamoDB> {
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
  return client;
}

async function countDone(client: DynamoDB): Promise<number> {
  const pages = await Array.fromAsync(paginateScan({ client }, { TableName: "shop" }));
  return pages
    .flatMap(({ Items = [] }) => Items)
    .filter(({ payments, receipts }) => payments?.N === "1" && receipts?.N === "1").length;
}

await main().catch((error: Error) => {
  console.error(`example: ${error.message}`);
  process.exitCode = 1;
});
// The DynamoDB API ends with this process.
process.exit();

/** A handler for `cairn start --push`. A message can make it kill the process, and with it the dispatcher, at its first delivery. */
import type { DatabaseTransactions } from "../../../client/src/db/transactions.ts";
import { Cairn, type Message, type Outgoing } from "../../../client/src/index.ts";
import { driver } from "../support/sql/database.ts";
import { insert } from "../support/sql/statements.ts";

let killAt: unknown;
/** If that message has a key, its job is cancelled just before the kill. */
let keyToCancel: string | undefined;

const reach = async (step: string): Promise<void> => {
  if (step !== killAt) return;
  if (keyToCancel !== undefined) {
    const other = new Cairn();
    await other.queue("cancels").send(await other.queue("work").cancelJob(keyToCancel));
  }
  await new Promise(() => process.kill(process.pid, "SIGKILL"));
};

const ordinaryFetch = globalThis.fetch;
globalThis.fetch = async (url, request) => {
  const last = String(url).split("/").at(-1);
  // The commits of an event share a call.
  const verb = last === "dtx" && String(request?.body).startsWith('{"commit"') ? "commit" : last;
  await reach(`before ${verb}`);
  return ordinaryFetch(url, request).finally(() => reach(`after ${verb}`));
};

const answer = ({ body, headers, deliveryCount, group, key }: Message, tx: Outgoing): Promise<void> => {
  if (deliveryCount === 1 && killAt === undefined) [killAt, keyToCancel] = [headers.killAt, key];
  return tx.send("answers", { body, group });
};

const options = { recoverEverySeconds: 0 };

const onSql = async () => {
  const db = await driver.open(new Cairn(), driver.newPool(JSON.parse(process.env.SQL_SETTINGS ?? "")), options);
  const handle: Parameters<typeof db.handler>[0] = async (message, tx) => {
    await tx.query(insert, [message.body]);
    await answer(message, tx);
  };
  return handlersOf(db, handle);
};

const onDynamo = async () => {
  const { DynamoDBClient } = await import("@aws-sdk/client-dynamodb");
  const { withDynamo } = await import("../../../client/src/dynamodb.ts");
  const db = await withDynamo(new Cairn(), new DynamoDBClient(), { ...options, table: "items" });
  const handle: Parameters<typeof db.handler>[0] = (message, tx) => {
    tx.put({ Item: { id: crypto.randomUUID(), item: message.body } });
    return answer(message, tx);
  };
  return handlersOf(db, handle);
};

const handlersOf = <Tx>(db: DatabaseTransactions<Tx>, handle: (message: Message, tx: Tx) => unknown) => ({
  single: db.handler(handle),
  long: db.longHandler((message) => (tx) => handle(message, tx)),
  batch: db.batchHandler(async (messages, tx) => {
    for (const message of messages) await handle(message, tx);
  }),
});

const { single, long, batch } = await (process.env.DATABASE === "dynamodb" ? onDynamo() : onSql());

export const handler: typeof single = (event, context) => {
  const text = JSON.stringify(event);
  return (text.includes("in a batch") ? batch : text.includes("a long job") ? long : single)(event, context);
};

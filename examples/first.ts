import { PGlite } from "@electric-sql/pglite";
import { openCairn } from "cairn-server";
import { fromPglite } from "cairn-server/client/pglite";

const database = fromPglite(new PGlite());
const { cairn, db } = await openCairn(database);
const payments = await cairn.queue<{ order: number }>("payments").declare();
const receipts = await cairn.queue<{ order: number }>("receipts").declare();
const table = "create table if not exists orders (id serial primary key, item text, state text default 'new')";
await db.transaction((tx) => tx.query(table));

// The row and the job, or neither.
await db.transaction(async (tx) => {
  const { rows } = await tx.query("insert into orders (item) values ('coffee') returning id");
  await tx.send(payments, { order: rows[0].id });
});

// One commit removes the job, changes the row and sends the next job.
db.consume(payments, async ({ body }, tx) => {
  await tx.query("update orders set state = 'paid' where id = $1", [body.order]);
  await tx.send(receipts, body);
});

// Print the receipt, and end. A real program keeps running.
for await (const receipt of receipts.deliveries()) {
  console.log("receipt", receipt.body);
  await receipt.accept();
  break;
}
await cairn.stop();
await database.end();

/** Two orders wait for their payments. One is paid and shipped, and the other one expires. */
import { PGlite } from "@electric-sql/pglite";
import { openCairn } from "cairn-server";
import { fromPglite } from "cairn-server/client/pglite";
import { workflowTables } from "./runs.ts";
import { type Job, workflow } from "./workflow.ts";

const database = fromPglite(new PGlite());
const { cairn, db } = await openCairn(database);
for (const table of workflowTables) await db.transaction((tx) => tx.query(table));
const queue = await cairn.queue<Job>("orders").declare();
const mails = await cairn.queue<string>("mails").declare();

const orders = workflow<{ item: string }>(db, queue.name, async ({ item }, steps) => {
  const payment = await steps.waitFor<{ euros: number }>("paid", 3);
  if (payment === undefined) {
    await steps.transaction("expire", (tx) => tx.send(mails, `Your order of ${item} has expired.`));
    return;
  }
  await steps.sleep("time to cancel", 1);
  // A real program would call the carrier here, and pass it the step's idempotencyKey.
  const parcel = await steps.call("ship", async () => "parcel 7");
  await steps.transaction("confirm", (tx) =>
    tx.send(mails, `Your ${item} for ${payment.euros} euros is in ${parcel}.`),
  );
});

await db.transaction((tx) => orders.start(tx, "order-1", { item: "coffee" }));
await db.transaction((tx) => orders.start(tx, "order-2", { item: "tea" }));
await db.transaction((tx) => orders.sendEvent(tx, "order-1", "paid", { euros: 4 }));
db.consumeLong(queue, orders.handler, { concurrency: 10 });

// Print both mails, and end. A real program keeps running.
let printed = 0;
for await (const mail of mails.deliveries()) {
  console.log(mail.body);
  await mail.accept();
  if (++printed === 2) break;
}
await cairn.stop();
await database.end();

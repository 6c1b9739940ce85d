/** Sells until it is killed. It ends with an error if it is held. The arguments are the URLs of the database and of any service. */
import { randomUUID } from "node:crypto";
import pg from "pg";
import { openCairn } from "../../../local/index.ts";

const [connectionString, service] = process.argv.slice(2);
console.log("opening");
const { cairn, db } = await openCairn(new pg.Pool({ connectionString }), { outbox: true, ...(service && { service }) });
const mails = await cairn.queue<string>("mails").declare();
for (;;) {
  const id = randomUUID();
  await db.transaction(async (tx) => {
    await tx.query("insert into orders values ($1)", [id]);
    await tx.send(mails, id);
  });
  await db.recover();
}

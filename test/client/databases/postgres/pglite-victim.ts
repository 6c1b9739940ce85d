/** Places an order on a PGlite with a data folder, and kills itself: `pglite-victim.ts <url> <folder> <order> <moment>`. */
import { PGlite } from "@electric-sql/pglite";
import { fromPglite } from "../../../../client/src/databases/postgres/adapters/pglite.ts";
import { Cairn } from "../../../../client/src/index.ts";
import { withPostgres } from "../../../../client/src/postgres.ts";

const [url = "", folder = "", order, moment] = process.argv.slice(2);
const pglite = new PGlite(folder);
await pglite.exec("create table if not exists orders (id int primary key)");
const database = fromPglite(pglite);
let hasOrdered = false;
const dieAt = (now: string): void => void (hasOrdered && now === moment && process.kill(process.pid, "SIGKILL"));
const transaction: typeof database.transaction = (work) =>
  database.transaction((tx) => work(tx).finally(() => dieAt("before-commit"))).finally(() => dieAt("after-commit"));

const options = { schema: "cairn", recoverEverySeconds: 0 };
const db = await withPostgres(new Cairn({ url }), { ...database, transaction }, options);
await db.transaction(async (tx) => {
  await tx.query("insert into orders values ($1)", [Number(order)]);
  await tx.send("payments", Number(order));
  hasOrdered = true;
});

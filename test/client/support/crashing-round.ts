/** A consumer in rounds, whose process is killed at the job "crash". */
import { flushCompileCache } from "node:module";
import { Cairn } from "../../../client/src/index.ts";
import { makeJobsQuick } from "./quick-jobs.ts";
import { driver } from "./sql/database.ts";
import { insert } from "./sql/statements.ts";

const [name = "", concurrency] = process.argv.slice(2);
const pool = driver.newPool(JSON.parse(process.env.SQL_SETTINGS ?? ""));
const db = await driver.open(new Cairn(), pool, { schema: name, recoverEverySeconds: 3_600 });
flushCompileCache();
makeJobsQuick();

db.consume(
  name,
  ({ body }, tx) => (body === "crash" ? process.kill(process.pid, "SIGKILL") : tx.query(insert, [body])),
  {
    concurrency: Number(concurrency),
    leaseSeconds: 600,
    onError() {},
  },
);

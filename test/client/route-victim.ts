/** One instance of a function with a route. It gets requests from its parent, and a job can make it die at its COMMIT. */
import pg from "pg";
import { Cairn, type Message, routeHandler } from "../../client/src/index.ts";
import { withPostgres } from "../../client/src/postgres.ts";

let killAt: unknown;
const reach = (step: string): void => void (step === killAt && process.kill(process.pid, "SIGKILL"));

// The database's COMMIT lies between Cairn's prepare and Cairn's commit.
const ordinaryFetch = globalThis.fetch;
/** The xid of the job that makes the instance die. An earlier job's commit may be sent while that job still runs. */
let fatalXid: string | undefined;
globalThis.fetch = async (url, request) => {
  // The commits of one event share a call.
  const isShared = String(url).endsWith("/dtx") && request?.method === "POST";
  const isCommit = isShared || String(url).endsWith("/commit");
  if (isCommit && fatalXid !== undefined && `${url} ${request?.body}`.includes(fatalXid)) reach("after COMMIT");
  const response = await ordinaryFetch(url, request);
  if (String(url).endsWith("/prepare") && killAt !== undefined) {
    fatalXid ??= String(url).split("/").at(-2);
    reach("before COMMIT");
  }
  return response;
};

const db = await withPostgres(new Cairn(), new pg.Pool(), { schema: process.env.SCHEMA ?? "", recoverEverySeconds: 0 });
const work: Parameters<typeof db.handler>[0] = async ({ body, headers, deliveryCount }: Message, tx) => {
  if (deliveryCount === 1) killAt ??= headers.killAt;
  await tx.query(`insert into ${process.env.SCHEMA}.orders values ($1)`, [body]);
  await tx.send("receipts", body);
};
const handlers = {
  handler: db.handler(work),
  longHandler: db.longHandler((message) => (tx) => work(message, tx)),
  batchHandler: db.batchHandler(async (messages, tx) => {
    for (const message of messages) await work(message, tx);
  }),
};
const route = routeHandler(handlers[process.argv[2] as keyof typeof handlers], { secret: process.env.SECRET });

process.on("message", async (request: RequestInit) => {
  process.send?.(await (await route(new Request("https://shop.test/", request))).text());
});
process.send?.("ready");

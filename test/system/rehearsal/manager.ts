/**
 * A transaction manager on Cairn's HTTP API, whose calls the client signs and sends. It moves messages from the queue `unread` to the
 * queue `read` and to the table `lines`, with three calls for each transaction: a receive, a prepare that has the work in its body, and a
 * commit. Between the last two, it stores the lines and its decision in one transaction of the database.
 *
 * Its arguments say how many messages a transaction has, and at which point of which transaction it dies: `5 decided 3`.
 */
import pg from "pg";
import { CairnError } from "../../../client/src/errors.ts";
import { Connection } from "../../../client/src/http/connection.ts";

/** A verb is safe to repeat, so it need not wait long for an answer. */
const VERB_MS = 5_000;

const [size, deadlyPoint, deadlyTransaction] = process.argv.slice(2);
const connection = new Connection({});
const database = new pg.Client();
await database.connect();

const { epoch, recovery } = await call<{ epoch: number; recovery: { inDoubt: { xid: string }[] } }>(
  "PUT /sessions/manager",
);
const session = { Session: "manager", "Session-Epoch": String(epoch) };
for (const { xid } of recovery.inDoubt) {
  // If the dead process has sent a decision that is still on its way, only one of the two is stored.
  await database.query("insert into decisions values ($1, 'rollback') on conflict do nothing", [xid]);
  await finish(xid, (await database.query("select verb from decisions where xid = $1", [xid])).rows[0].verb);
  console.log("recovered", xid);
}

for (let count = 1; ; count++) {
  const { deliveries } = await call<{ deliveries: { deliveryId: string; body: string }[] }>(
    "POST /queues/unread/deliveries",
    { maxMessages: Number(size), leaseSeconds: 900 },
    session,
  );
  if (deliveries.length === 0) break;
  const xid = `7.${crypto.randomUUID().replaceAll("-", "")}.01`;
  const reach = (point: string): void => {
    if (point !== deadlyPoint || count !== Number(deadlyTransaction)) return;
    // A pipe is written at once, so the line survives.
    console.log("dies in", xid);
    process.kill(process.pid, "SIGKILL");
  };
  const bodies = deliveries.map(({ body }) => body);
  const work = {
    accept: deliveries.map(({ deliveryId }) => deliveryId),
    enqueue: [{ queue: "read", messages: bodies.map((body) => ({ body })) }],
  };
  await callXa(`POST /dtx/${xid}/prepare`, work, session);
  reach("prepared");
  await database.query(
    "with decision as (insert into decisions values ($1, 'commit')) insert into lines (body) select unnest($2::text[])",
    [xid, bodies],
  );
  reach("decided");
  await finish(xid, "commit");
}
await database.end();

function finish(xid: string, verb: "commit" | "rollback"): Promise<void> {
  return callXa(`POST /dtx/${xid}/${verb}`);
}

/** Repeats the verb until it is answered. */
async function callXa(line: string, body?: object, headers?: Record<string, string>): Promise<void> {
  try {
    const { xa } = await call<{ xa: string }>(line, body, headers, VERB_MS);
    if (xa !== "XA_OK") throw new Error(`${line} was answered ${xa}`);
  } catch (error) {
    if (!(error instanceof CairnError && error.retryable)) throw error;
    console.log("repeats", line);
    await callXa(line, body, headers);
  }
}

function call<T>(line: string, body = {}, headers: Record<string, string> = {}, retryForMs = 300_000): Promise<T> {
  const [method = "", path = ""] = line.split(" ");
  return connection.call(method, path, { body, headers, retryForMs });
}

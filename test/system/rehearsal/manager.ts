/**
 * A transaction manager that knows only Cairn's HTTP API. It moves messages from the queue `unread` to the queue `read` and to the
 * table `lines`, with three calls for each transaction: a receive, a prepare that has the work in its body, and a commit.
 * Between the last two, it stores the lines and its decision in one transaction of the database.
 *
 * Its arguments say how many messages a transaction has, and at which point of which transaction it dies: `5 decided 3`.
 */
import { AwsClient } from "aws4fetch";
import pg from "pg";

const [size, deadlyPoint, deadlyTransaction] = process.argv.slice(2);
const { CAIRN_URL, AWS_ACCESS_KEY_ID = "", AWS_SECRET_ACCESS_KEY = "", AWS_SESSION_TOKEN = "" } = process.env;
// It takes the service and the region from the URL, and repeats a call after a status from 500 on.
const aws = new AwsClient({
  accessKeyId: AWS_ACCESS_KEY_ID,
  secretAccessKey: AWS_SECRET_ACCESS_KEY,
  sessionToken: AWS_SESSION_TOKEN,
});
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

async function callXa(line: string, body?: object, headers?: object): Promise<void> {
  const { xa } = await call<{ xa: string }>(line, body, headers);
  if (xa !== "XA_OK") throw new Error(`${line} was answered ${xa}`);
}

async function call<T>(line: string, body: object = {}, headers: object = {}): Promise<T> {
  const [method = "", path] = line.split(" ");
  const init = { method, headers: { "Content-Type": "application/json", ...headers }, body: JSON.stringify(body) };
  const response = await aws.fetch(`${CAIRN_URL}${path}`, init);
  if (!response.ok) throw new Error(`${line} was answered ${response.status}: ${await response.text()}`);
  return (await response.json()) as T;
}

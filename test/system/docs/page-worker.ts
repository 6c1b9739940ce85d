/**
 * A worker that does what docs/protocol/commit-records.md says, and uses no code of Cairn. It takes its paths, bodies and statements
 * from that page, and prints each call and statement. `FAULT` names one that fails once, as in "kill after /prepare".
 *
 * A job writes its body into the table `receipts`. The bodies `fail` and `hang` do what they say. `SPEED` makes its timers faster.
 */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const { CAIRN_URL = "", DATABASE_URL = "", QUEUE = "", FAULT = "", SPEED = "1", CHECK_SECONDS = "10" } = process.env;
const page = readFileSync(new URL("../../../docs/protocol/commit-records.md", import.meta.url), "utf8");

type Values = Readonly<Record<string, string>>;

/** Fills in a piece of code, which the page must have. */
function quote(code: string, values: Values = {}): string {
  if (!page.includes(`\`${code}\``)) {
    console.log(`the page lacks ${code}`);
    process.exit(1);
  }
  const own = DATABASE_URL.startsWith("mysql") ? code.replace("cairn.cairn_", "cairn_") : code;
  return own.replaceAll(/\b[A-Z_]{2,}\b/g, (name) => ({ QUEUE, ...values })[name] ?? name);
}

let fault = /^(kill before|kill after|freeze after|lose the answer of|lose) (.+)$/.exec(FAULT)?.slice(1);

async function step<T>(name: string, act: () => Promise<T>, onLoss = (): void => {}): Promise<T> {
  const kind = fault !== undefined && new RegExp(String(fault[1])).test(name) ? fault[0] : undefined;
  if (kind !== undefined) fault = undefined;
  console.log(name);
  const result = kind === "kill before" || kind === "lose" ? undefined : await act();
  if (kind === undefined) return result as T;
  console.log("fault");
  process.kill(process.pid, kind.startsWith("kill") ? "SIGKILL" : kind === "freeze after" ? "SIGSTOP" : 0);
  if (kind === "freeze after") return result as T;
  onLoss();
  throw new Error("the connection broke");
}

/** A refusal has a code. */
class CallError extends Error {
  code: string | undefined;
  retryable = true;
}

interface Delivery {
  readonly deliveryId: string;
  readonly identity: string;
  readonly sequence: string;
  readonly body: string;
  readonly deliveryCount: number;
  readonly key?: string;
  readonly declared?: { readonly handlerTimeoutSeconds?: number };
}

interface Answer {
  readonly deliveries: readonly Delivery[];
  readonly outcomes: readonly { readonly status: string }[];
  readonly xa: string;
  readonly storeId: string;
  readonly epoch: number;
}

async function call(route: string, field: keyof Answer, body?: object, attempts = 5): Promise<Answer> {
  const [method = "", path] = route.split(" ");
  const answer = await step(route, async () => {
    const init = { method, headers: { "Content-Type": "application/json" }, signal: AbortSignal.timeout(35_000) };
    const response = await fetch(CAIRN_URL + path, { ...init, ...(body && { body: JSON.stringify(body) }) });
    return { ...Object(await response.json()), status: response.status };
  }).catch(() => ({}));
  if (answer.status === 200 && field in answer) return answer;
  const error = new CallError(answer.detail ?? "no answer");
  if ("code" in answer && "retryable" in answer && answer.detail?.startsWith("there is no route") === false) {
    Object.assign(error, { code: answer.code, retryable: answer.retryable });
  }
  if (!error.retryable || attempts === 1) throw error;
  await sleep(200);
  return call(route, field, body, attempts - 1);
}

const hasCode = (error: unknown, code: string): boolean => error instanceof CallError && error.code === code;

type Row = Readonly<Record<string, unknown>>;

interface Connection {
  query(text: string): Promise<readonly Row[]>;
  close(): void;
}

async function connect(): Promise<Connection> {
  if (DATABASE_URL.startsWith("mysql")) {
    const own = await (await import("mysql2/promise")).createConnection(DATABASE_URL);
    own.on("error", () => {});
    return { query: async (text) => (await own.query(text))[0] as Row[], close: () => own.destroy() };
  }
  const own = new (await import("pg")).default.Client(DATABASE_URL).on("error", () => {});
  await own.connect();
  return { query: async (text) => (await own.query(text)).rows, close: () => void own.end().catch(() => {}) };
}

let connection: Connection | undefined;

function disconnect(): void {
  connection?.close();
  connection = undefined;
}

async function sql(text: string): Promise<readonly Row[]> {
  connection ??= await connect();
  const own = connection;
  return step(text, () => own.query(text), own.close);
}

const succeeds = (work: Promise<unknown>): Promise<boolean> =>
  work.then(
    () => true,
    () => false,
  );

/** False if the connection is broken. */
async function rollBackDatabase(): Promise<boolean> {
  if (connection !== undefined && (await succeeds(sql("rollback")))) return true;
  disconnect();
  return false;
}

let storeId = "";
let databaseId = "";
let checkedAtMs = Number.NEGATIVE_INFINITY;

/** False if the worker must receive nothing. */
async function mayReceive(): Promise<boolean> {
  if (performance.now() - checkedAtMs < Number(CHECK_SECONDS) * 1_000) return true;
  try {
    await checkForCopy();
    checkedAtMs = performance.now();
    return true;
  } catch (error) {
    console.log(String(error));
    storeId = "";
    disconnect();
    return false;
  }
}

async function checkForCopy(): Promise<void> {
  const readStoreId = async () => (await call(quote("GET /store/status"), "storeId")).storeId;
  storeId ||= await readStoreId();
  const select = quote("select id, turn from cairn.cairn_databases where store_id = 'STORE_ID'", { STORE_ID: storeId });
  const [row] = await sql(select);
  if (row === undefined) throw new Error("the relay has not run yet");
  databaseId = String(row.id);
  const session = await call(quote("GET /sessions/db-ID", { ID: databaseId }), "epoch").catch((error) =>
    hasCode(error, "not-found") ? undefined : Promise.reject(error),
  );
  if (session === undefined) {
    const former = storeId;
    storeId = await readStoreId();
    if (storeId !== former) return checkForCopy();
  }
  const epoch = session?.epoch ?? 0;
  if (epoch > Number(row.turn) && epoch > Number((await sql(select))[0]?.turn)) {
    throw new Error("this is a copy");
  }
}

const newGtrid = (): string => databaseId + randomBytes(12).toString("hex");

const insertAborted = (GTRID: string) =>
  sql(quote("insert into cairn.cairn_transactions (gtrid, outcome) values ('GTRID', 'aborted')", { GTRID }));

async function probe(): Promise<boolean> {
  const works = await succeeds(sql("begin").then(() => insertAborted(newGtrid())));
  disconnect();
  return works;
}

/** False after a duplicate key. */
async function abort(gtrid: string): Promise<boolean> {
  for (; ; await sleep(1_000)) {
    disconnect();
    try {
      await insertAborted(gtrid);
      return true;
    } catch (error) {
      if (["23505", "ER_DUP_ENTRY"].includes(Object(error).code)) return false;
    }
  }
}

async function runHandler({ body, declared }: Delivery, values: Values): Promise<void> {
  const { promise: failed, reject } = Promise.withResolvers<never>();
  const renewal = JSON.parse(quote('{"deliveryIds":["DELIVERY_ID"],"leaseSeconds":30}', values));
  const renew = async () => {
    const answer = await call(quote("POST /deliveries/extend"), "outcomes", renewal).catch(() => undefined);
    if (answer && answer.outcomes[0]?.status !== "extended") reject(new Error("the lease is lost"));
  };
  const secondMs = 1_000 / Number(SPEED);
  const renewing = setInterval(renew, 10 * secondMs);
  const limitMs = (declared?.handlerTimeoutSeconds ?? 900) * secondMs;
  const limit = declared && setTimeout(() => reject(new Error("the handler took too long")), limitMs);
  const handle = async () => {
    await sql("begin");
    await sql(`insert into receipts values ('${QUEUE}', '${body}')`);
    if (body === "fail") throw new Error("no milk");
    if (body === "hang") await new Promise(() => {});
  };
  await Promise.race([handle(), failed]).finally(() => {
    clearInterval(renewing);
    clearTimeout(limit);
  });
}

const outages = new Map<string, number>();

async function giveBack(delivery: Delivery, values: Values, hasBranch: boolean, error: unknown, hasBroken: boolean) {
  const send = async (fields: object): Promise<unknown> => {
    const release = () => {
      const ids = JSON.parse(quote('{"deliveryIds":["DELIVERY_ID"]}', values));
      return call(quote("POST /deliveries/release"), "outcomes", { ...ids, ...fields });
    };
    if (!hasBranch) return release();
    return call(quote("POST /dtx/XID/rollback", values), "xa", fields).catch((refusal) =>
      hasCode(refusal, "not-found") ? release() : Promise.reject(refusal),
    );
  };
  const fail = async (): Promise<unknown> => {
    const REASON = JSON.stringify(String(error).slice(0, 1_024)).slice(1, -1);
    const fields = JSON.parse(quote('{"backoff":true,"reason":"REASON"}', { REASON }));
    return send(fields);
  };
  let works = await probe();
  const isOutage = hasBroken || !works || (error instanceof CallError && error.retryable);
  const count = isOutage ? ((outages.get(delivery.sequence) ?? 0) + 1) % 8 : 0;
  outages.set(delivery.sequence, count);
  await succeeds(count === 0 ? fail() : send(JSON.parse(quote('{"countDelivery":false,"delaySeconds":1}'))));
  console.log("given back");
  while (!works) works = await sleep(1_000).then(probe);
}

/** Steps 2 to 6. Returns the next delivery. */
async function work(delivery: Delivery): Promise<Delivery | undefined> {
  const GTRID = newGtrid();
  const values = { GTRID, XID: quote("1129467393.GTRID.", { GTRID }), DELIVERY_ID: delivery.deliveryId };
  let at = 2;
  try {
    await runHandler(delivery, values);
    at = 3;
    const results = delivery.declared && delivery.key && quote('"results":[{"deliveryId":"DELIVERY_ID"}]', values);
    const body = { ...JSON.parse(quote('{"accept":["DELIVERY_ID"]}', values)), ...JSON.parse(`{${results ?? ""}}`) };
    const startMs = Date.now();
    await call(quote("POST /dtx/XID/prepare", values), "xa", body);
    const record = quote(
      "insert into cairn.cairn_transactions (gtrid, outcome, decided_at, jobs) values ('GTRID', 'committed', clock_timestamp(), 'IDENTITY')",
      { GTRID, IDENTITY: delivery.identity },
    );
    await sql(DATABASE_URL.startsWith("mysql") ? record.replaceAll(/ (decided_at|clock_timestamp\(\)),/g, "") : record);
    if (Date.now() - startMs > 24 * 3_600_000) throw new Error("the transaction took too long");
    at = 5;
    await sql("commit");
  } catch (error) {
    const hasBroken = !(await rollBackDatabase());
    if (at < 5 || (await abort(GTRID))) await giveBack(delivery, values, at > 2, error, hasBroken);
    return undefined;
  }
  if (await mayReceive()) {
    const body = JSON.parse(quote('{"xid":"XID","leaseSeconds":30}', values));
    const answer = await call(quote("POST /consumers/QUEUE/commit"), "deliveries", body, 1).catch(() => undefined);
    if (answer !== undefined) return answer.deliveries[0];
  }
  await succeeds(call(quote("POST /dtx/XID/commit", values), "xa"));
  return undefined;
}

for (;;) {
  const wanted = JSON.parse(quote('{"waitSeconds":20,"leaseSeconds":30}'));
  const receive = () => call(quote("POST /queues/QUEUE/deliveries"), "deliveries", wanted, 1).catch(() => undefined);
  const answer = (await mayReceive()) ? await receive() : undefined;
  if (answer === undefined) await sleep(1_000);
  for (let next = answer?.deliveries[0]; next !== undefined;) next = await work(next);
}

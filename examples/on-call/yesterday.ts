/**
 * Plays the shop's last 24 hours in fast motion. The service's clock begins a day in the past, and this file moves it forward between
 * ordinary calls of the HTTP API. So the service records the runs and the charts itself, as it would have on that day.
 */
import type { Deliveries } from "../../client/src/api.ts";
import { reasonOf } from "../../client/src/reason.ts";
import type { FaultName, Faults } from "./faults.ts";
import {
  EARLIER_WORK,
  INCIDENTS,
  type Incident,
  type Job,
  newJob,
  QUEUES,
  type QueueName,
  random,
  WORK,
  type Work,
} from "./shop.ts";

export const DAY_MINUTES = 1_440;

/** A service whose clock is behind. */
export interface Stage {
  readonly url: string;
  readonly handlers: Faults["handlers"];
  /** Moves the clock forward, but never past the present. */
  pass(ms: number): void;
  skipTo(minutesAgo: number): void;
  /** Fires the timers that are due, and stores the charts. */
  runSchedule(): Promise<void>;
}

/** The ids of the deliveries that still run at the end of the day. */
export interface Unfinished {
  readonly hung: readonly string[];
  readonly imports: readonly string[];
}

/** A brief day has all the incidents, but ordinary work only every six hours. */
export async function playYesterday(stage: Stage, isBrief: boolean): Promise<Unfinished> {
  for (const [queue, settings] of Object.entries(QUEUES)) await call(stage, "PUT", `/queues/${queue}`, settings);
  for (const [key, cron] of Object.entries({ "daily-sales": "0 3 * * *", "stock-levels": "0 * * * *" })) {
    await call(stage, "PUT", `/queues/reports/timers/${key}`, { cron, message: encoded({ body: { report: key } }) });
  }
  let hung: readonly string[] = [];
  for (let ago = DAY_MINUTES; ago > 0;) {
    // These are the steps of the console's charts for a day and for an hour.
    const minutes = ago > 60 || isBrief ? 30 : 1;
    // The first short step also does the work of its half hour so far.
    const workMinutes = ago === 60 ? 1 + (new Date().getUTCMinutes() % 30) : minutes;
    stage.skipTo(ago);
    if (ago % 30 === 0) await stage.runSchedule();
    for (const work of isBrief && ago % 360 !== 30 ? [] : [...WORK, ...(ago > 180 ? EARLIER_WORK : [])]) {
      await arrive(stage, work, ago, workMinutes);
      stage.pass(40 + 80 * random());
      await complete(stage, work.queue, work.typicalMs);
    }
    if (ago % 30 === 0) await complete(stage, "reports", 4_000);
    for (const incident of INCIDENTS) await suffer(stage, incident, ago);
    if (ago === 180) hung = await hang(stage);
    if (ago === 30) for (const trouble of [flood, timeOut]) await trouble(stage);
    ago -= minutes;
  }
  stage.skipTo(0);
  return { hung, imports: await take(stage, "imports", 2) };
}

async function arrive(stage: Stage, { queue, noun, perMinute }: Work, ago: number, minutes: number): Promise<void> {
  const daylight = 0.62 + 0.38 * Math.cos((2 * Math.PI * (ago + 60)) / DAY_MINUTES);
  const length = Math.ceil(perMinute * minutes * daylight * (0.7 + 0.5 * random()));
  await send(
    stage,
    queue,
    Array.from({ length }, () => newJob(noun)),
  );
}

/** A fifth of the jobs take much longer than the others. */
async function complete(stage: Stage, queue: QueueName, typicalMs: number): Promise<void> {
  const ids = await take(stage, queue);
  const slow = Math.floor(ids.length / 5);
  for (const deliveryIds of [ids.slice(slow), ids.slice(0, slow)].filter(({ length }) => length > 0)) {
    stage.pass(typicalMs * (0.8 + 0.5 * random()));
    await call(stage, "POST", "/deliveries/accept", { deliveryIds });
  }
  // The tenants' limit may have held jobs back.
  if (queue === "imports" && ids.length > 0) await complete(stage, queue, typicalMs);
}

/** Half of the jobs fail when the incident begins, and the others half an hour later. */
async function suffer(
  stage: Stage,
  { queue, hoursAgo, jobs, isRejected, fault }: Incident,
  ago: number,
): Promise<void> {
  if (![0, 30].includes(hoursAgo * 60 - ago)) return;
  const noun = WORK.find((work) => work.queue === queue)?.noun ?? queue;
  await send(
    stage,
    queue,
    Array.from({ length: jobs / 2 }, () => newJob(noun)),
  );
  const reason = await provoke(stage, fault, 48_000 - ago);
  for (let attempt = 1; attempt <= (isRejected ? 1 : 3); attempt++) {
    const deliveryIds = await takeAll(stage, queue);
    stage.pass(2_000 + 1_000 * random());
    const verb = isRejected ? "reject" : "release";
    await call(stage, "POST", `/deliveries/${verb}`, { deliveryIds, reason });
    stage.pass(attempt * 20_000);
  }
}

/** Runs a handler that fails, and describes its error as a consumer does. */
async function provoke({ handlers }: Stage, fault: FaultName, order: number): Promise<string> {
  try {
    await handlers[fault](order);
  } catch (error) {
    return reasonOf(error);
  }
  throw new Error(`the demo's handler ${fault} must fail, but it has succeeded`);
}

async function hang(stage: Stage): Promise<readonly string[]> {
  await send(stage, "exports", [{ messageId: "export-7731", key: "ledger/tea-house", body: { parts: 200 } }]);
  const deliveryIds = await take(stage, "exports");
  const progress = deliveryIds.map((deliveryId) => ({ deliveryId, value: JSON.stringify({ done: 74, total: 200 }) }));
  await call(stage, "POST", "/deliveries/extend", { deliveryIds, leaseSeconds: LEASE_SECONDS, progress });
  return deliveryIds;
}

async function flood(stage: Stage): Promise<void> {
  const tenant = "megastore";
  for (let first = 1; first < 2_400; first += 400) {
    const rows = Array.from({ length: 400 }, (_, index) => first + index);
    await send(
      stage,
      "imports",
      rows.map((row) => ({ messageId: `row-${row}`, tenant, body: { file: "catalog.csv", row } })),
    );
  }
  await send(stage, "imports", [
    { messageId: "prices-1", key: "prices/megastore", tenant, body: { file: "prices.csv" } },
  ]);
}

async function timeOut(stage: Stage): Promise<void> {
  await send(
    stage,
    "webhooks",
    Array.from({ length: 7 }, () => newJob("event")),
  );
  const deliveryIds = await take(stage, "webhooks");
  stage.pass(5_000);
  const reason = await provoke(stage, "postEvent", 48_000);
  await call(stage, "POST", "/deliveries/release", { deliveryIds, reason, delaySeconds: 7_200 });
}

const encoded = (job: Job): object => ({ ...job, body: JSON.stringify(job.body), contentType: "application/json" });

const send = (stage: Stage, queue: QueueName, jobs: readonly Job[]): Promise<unknown> =>
  call(stage, "POST", `/queues/${queue}/messages`, { messages: jobs.map(encoded) });

/** Long enough to outlast the steps of the clock. */
const LEASE_SECONDS = 43_200;

async function take(stage: Stage, queue: QueueName, maxMessages = 500): Promise<readonly string[]> {
  const body = { maxMessages, leaseSeconds: LEASE_SECONDS };
  const { deliveries } = await call<Deliveries>(stage, "POST", `/queues/${queue}/deliveries`, body);
  return deliveries.flatMap(({ deliveryId }) => deliveryId ?? []);
}

/** One call isn't enough, because each last attempt comes alone. */
async function takeAll(stage: Stage, queue: QueueName): Promise<readonly string[]> {
  const ids = await take(stage, queue);
  return ids.length === 0 ? [] : [...ids, ...(await takeAll(stage, queue))];
}

/** Calls the service as one of three workers. */
export async function call<T>({ url }: Pick<Stage, "url">, method: string, path: string, body: object): Promise<T> {
  const headers = { "content-type": "application/json", "cairn-consumer": `worker-${1 + Math.floor(3 * random())}` };
  const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${method} ${path} failed: ${await response.text()}`);
  return (await response.json()) as T;
}

/** The application, in a process of its own, so that it can be frozen and its crash is a finding. The test calls these functions. */
import { setTimeout as sleep } from "node:timers/promises";
import { OutcomeUnknownError } from "../../../client/src/coordinator/outcome-unknown.ts";
import { Cairn, type Message } from "../../../client/src/index.ts";
import type { PushHandler, Transaction } from "../../../client/src/postgres.ts";
import { type Trace, traced } from "../support/long-trace.ts";
import { byDialect, isPostgres } from "../support/sql/database.ts";
import type { Settings } from "../support/sql/server.ts";
import { type Opened, openAdapter } from "./adapters.ts";
import { type Case, type Flow, FUNCTION_MS, flows, POOL_SIZE, TIMEOUT_MS, timeouts, UNDONE } from "./cases.ts";
import { clock } from "./clock.ts";

interface Place {
  readonly url: string;
  readonly settings: Settings;
  /** Also the name of the queue that the handlers read. */
  readonly schema: string;
  /** The queue for the message of each order. */
  readonly queue: string;
}

/** What a call has told its caller about an order. A handler's failure says nothing, because its message is delivered again. */
export interface Report {
  readonly item: string;
  readonly outcome: "committed" | "rolled back" | "unknown";
  readonly error?: string;
  readonly trace?: Trace;
}

export type Event = Parameters<PushHandler>[0];

let current: Case & Place & Opened & Pick<Flow, "call" | "outbox" | "nests" | "isFunction" | "isLong">;
/** Of the case's long job. */
let trace: Trace = [];

const ignore = (): void => {};
const textOf = (error: unknown): string => String(error).replaceAll(/\s+/g, " ").slice(0, 200);

async function sell(tx: Transaction<unknown>, item: string): Promise<void> {
  const { add, queue, flow, outbox, isFunction } = current;
  await add(tx, item);
  // A job with a group becomes a row, which the consumer commits together with its record. Each case has a new and quiet client, so a
  // plain job takes two phases. On MySQL, only a timer does.
  const hasGroup = (outbox && !isFunction) || flow === "consumer";
  if (isPostgres || outbox) await tx.send(queue, item, hasGroup ? { group: "orders" } : {});
  else await tx.schedule(queue, item, item, { inSeconds: 3_600 });
}

/** Resolves to the error of the order's nested transaction, if that has failed. */
async function sellInParts(tx: Transaction<unknown>, item: string): Promise<unknown> {
  const inPart = async (work: (part: Transaction<unknown>) => Promise<void>): Promise<unknown> =>
    current.nest(tx.client, (client) => work({ ...tx, client })).then(ignore, (error) => error);
  await inPart((part) => sell(part, UNDONE).then(() => Promise.reject(new Error("undone on purpose"))));
  return inPart((part) => sell(part, item));
}

const handle = ({ body }: Message<string>, tx: Transaction<unknown>): Promise<void> => sell(tx, body);
const atOnce = { retryDelaySeconds: 0 };

const reportOf = (item: string, calling: Promise<unknown>, isCertain = true): Promise<Report> =>
  calling.then(
    () => ({ item, outcome: "committed" }),
    (error) => ({
      item,
      outcome: isCertain && !(error instanceof OutcomeUnknownError) ? "rolled back" : "unknown",
      error: textOf(error),
    }),
  );

async function call(item: string, event: Event): Promise<Report> {
  const { db, timeout, schema, queue, within, nests, isLong } = current;
  const getRemainingTimeInMillis = (): number =>
    FUNCTION_MS - (clock.phase === "before the fault" ? 0 : performance.now() - clock.faultAtMs);
  const context = timeout === "remaining time" ? { getRemainingTimeInMillis } : undefined;
  const deadline = new AbortController();
  const timer = setTimeout(() => deadline.abort(), TIMEOUT_MS);
  const controls = {
    ...atOnce,
    ...(timeout === "handlerTimeoutSeconds" && { handlerTimeoutSeconds: TIMEOUT_MS / 1_000 }),
  };
  const long = traced(trace, handle);
  const calls: Record<Flow["call"], () => Promise<unknown>> = {
    async transaction() {
      const failureOfPart = await db.transaction<unknown>((tx) => (nests ? sellInParts(tx, item) : sell(tx, item)), {
        ...(context && { context }),
        ...(timeout === "signal" && { signal: deadline.signal }),
      });
      if (failureOfPart !== undefined) throw failureOfPart;
    },
    within: async () => within?.(item, (tx) => db.within(tx).send(queue, item)),
    flush: () => db.flush(),
    async consume() {
      const { promise, resolve } = Promise.withResolvers<void>();
      const first: typeof handle = (...given) => {
        resolve();
        return handle(...given);
      };
      const work: typeof long = (message) => {
        resolve();
        return long(message);
      };
      const options = { ...controls, waitSeconds: 1, onError: ignore };
      const consumer = isLong ? db.consumeLong(schema, work, options) : db.consume(schema, first, options);
      await promise;
      await consumer.stop();
      throw new Error("a consumer reports nothing");
    },
    async handler() {
      const handler = isLong ? db.longHandler(long, controls) : db.handler(handle, controls);
      const { batchItemFailures } = await handler(event, context);
      if (batchItemFailures.length > 0) throw new Error("the handler has reported a failure");
    },
  };
  clock.phase = "before the fault";
  const report = await reportOf(item, calls[current.call](), current.call === "transaction");
  clock.phase = "outside the call";
  clearTimeout(timer);
  return { ...report, trace };
}

/** On a busy machine, a short timeout also fires without a fault. A call that fails sooner than that has another cause. */
async function despiteTimeouts(attempt: (count: number) => Promise<boolean>, { timeout }: Case): Promise<boolean> {
  for (let count = 0; ; count++) {
    const startMs = performance.now();
    if (await attempt(count)) return true;
    if (!(timeout && timeouts[timeout].isShared) || performance.now() - startMs < TIMEOUT_MS - 5) return false;
  }
}

function tracePrepares({ connection }: Cairn): void {
  const ordinary = connection.call.bind(connection);
  connection.call = (method, path, options) => {
    if (path.endsWith("/prepare")) trace.push("prepare");
    return ordinary(method, path, options);
  };
}

const functions = {
  async open(one: Case, place: Place): Promise<void> {
    const { adapter, timeout } = one;
    const flow = flows[one.flow];
    if (flow.isFunction) process.env.AWS_LAMBDA_FUNCTION_NAME = "shop";
    else delete process.env.AWS_LAMBDA_FUNCTION_NAME;
    const options = {
      outbox: flow.outbox === true,
      recoverEverySeconds: flow.recovers ? 3_600 : 0,
      onError: ignore,
      ...(timeout === "databaseTimeoutMs" && { databaseTimeoutMs: TIMEOUT_MS }),
    };
    trace = [];
    let failure: unknown;
    const attempt = async (): Promise<boolean> => {
      try {
        const cairn = new Cairn({ url: place.url });
        if (flow.isLong) tracePrepares(cairn);
        const opened = await openAdapter(adapter, [place.settings, timeout, place.schema], cairn, options);
        current = { ...flow, ...one, ...place, ...opened };
        return true;
      } catch (error) {
        failure = error;
        return false;
      }
    };
    if (!(await despiteTimeouts(attempt, one))) throw failure;
  },

  call,

  async noteFault(): Promise<void> {
    if (clock.phase === "before the fault")
      Object.assign(clock, { phase: "after the fault", faultAtMs: performance.now() });
  },

  /** A stall is measured in this process, one timeout after the other, so that it outlasts them however late they fire. */
  async wait(times: readonly number[]): Promise<void> {
    for (const ms of times) await sleep(ms);
  },

  /** Other callers take all connections of the pool at once, and commit. Returns their reports, and the errors that aren't their own. */
  async others(): Promise<{ reports: Report[]; errors: string[] }> {
    const [reports, errors]: [Report[], string[]] = [[], []];
    const arrivals = Array.from({ length: POOL_SIZE }, () => Promise.withResolvers<void>());
    const other = async ({ resolve }: PromiseWithResolvers<void>, number: number): Promise<void> => {
      let report = undefined as Report | undefined;
      const attempt = async (count: number): Promise<boolean> => {
        const item = `other ${number}.${count}`;
        const work = async (tx: Transaction<unknown>): Promise<void> => {
          resolve();
          await Promise.all(arrivals.map(({ promise }) => promise));
          // A late cancel request needs a running statement to hit.
          await tx.query(
            byDialect({ postgres: "select pg_sleep(0.02)::text as other", mysql: "select sleep(0.02) as other" }),
          );
          await sell(tx, item);
        };
        report = await reportOf(item, current.db.transaction(work));
        reports.push(report);
        return report.outcome === "committed";
      };
      if (!(await despiteTimeouts(attempt, current))) errors.push(String(report?.error));
      resolve();
    };
    await Promise.all(arrivals.map(other));
    return { reports, errors };
  },

  /** One more attempt at what is left. Returns its error. */
  async catchUp(event: Event): Promise<string | undefined> {
    const { db } = current;
    try {
      if (event.Records.length > 0) await db.handler(handle, atOnce)(event);
      else await db.recover();
      return undefined;
    } catch (error) {
      return textOf(error);
    }
  },

  stop: (): Promise<void> => current.db.stop(),

  async end(): Promise<void> {
    current.end().catch(ignore);
  },
};

export type Functions = typeof functions;

process.on("disconnect", () => process.exit());
process.on("message", async ({ id, name, given }: { id: number; name: keyof Functions; given: never[] }) => {
  try {
    const result = await (functions[name] as (...given: never[]) => unknown)(...given);
    process.send?.({ id, result });
    if (name === "call" && current.isFunction) process.kill(process.pid, "SIGSTOP");
  } catch (error) {
    process.send?.({ id, error: textOf(error) });
  }
});

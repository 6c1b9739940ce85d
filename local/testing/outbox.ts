/**
 * A test's jobs are rows of the outbox, in its own transaction. So a rollback forgets them, and the jobs of triggers are among them.
 * A real outbox has no timers or cohorts, so the kit's own rows are for a queue that doesn't exist, and their body is the whole job.
 */

import type { TimerInput } from "../../client/src/api.ts";
import type { Addressed, Work } from "../../client/src/coordinator/branch.ts";
import { isCommit } from "../../client/src/databases/mysql/text.ts";
import { kindOf } from "../../client/src/databases/postgres/statement-kinds.ts";
import { checkMessage } from "../../client/src/outbox/check.ts";
import { messageIn, type Row } from "../../client/src/outbox/rows.ts";
import { Collector, type Outgoing, type Sink } from "../../client/src/queues/collector.ts";
import type { Declared } from "../../client/src/queues/queue.ts";
import { firstOccurrence } from "../../shared/broker/timers/cron.ts";
import { plainCron } from "../../shared/domain/cron.ts";
import type { Dialect, Run } from "./dialects.ts";

export interface Stored extends Addressed {
  readonly id: string;
  readonly timer?: Omit<TimerInput, "message"> & { readonly key: string };
}

const JOB = "cairn-test-job";
/** A row that a rollback to a savepoint removes. Each has its own number. */
const MARK = "cairn-test-mark";
let marks = 0;

export class TestOutbox {
  readonly #dialect: Dialect;
  readonly #table: string;
  #lastSend: Promise<unknown> = Promise.resolve();

  constructor(dialect: Dialect, table: string) {
    this.#dialect = dialect;
    this.#table = table;
  }

  /** Runs a transaction's function with the real collector, and stores what it has sent. */
  async collect<R>(declared: Declared, work: (tx: Outgoing) => R | Promise<R>): Promise<R> {
    const set = (mark = ++marks): Promise<number> => this.#insert(MARK, mark).then(() => mark);
    const remaining = async (): Promise<ReadonlySet<number>> =>
      new Set((await this.#select(`queue = '${MARK}'`)).map(({ body }) => Number(body)));
    const collector = new Collector(declared, { set, remaining }, this.#sink);
    let result: R | undefined;
    const collected = await collector.collect(async () => {
      result = await work({
        ...collector.outgoing,
        ...this.#dialect.members((run) => guarded.bind(null, collector, run)),
      });
    });
    await this.store(collected);
    return result as R;
  }

  async store({ sent, timers = [] }: Pick<Work, "sent" | "timers">): Promise<void> {
    for (const one of sent) await this.#add(one);
    for (const { queue, key, ...change } of timers) {
      await this.cancelTimer(queue, key);
      if ("cancel" in change) continue;
      const { message, ...when } = change;
      dueAtMsOf(when); // Throws if the cron is invalid.
      await this.#add({ target: { queue }, message }, { key, ...when });
    }
  }

  async cancelTimer(queue: string, key: string): Promise<boolean> {
    const old = (await this.read()).find((job) => job.timer?.key === key && queueOf(job) === queue);
    if (old !== undefined) await this.delete(old.id);
    return old !== undefined;
  }

  async read(): Promise<readonly Stored[]> {
    const rows = await this.#select(`coalesce(queue, '') <> '${MARK}'`);
    const parse = (json: string): Omit<Stored, "id"> => JSON.parse(json, (_, value) => value ?? undefined);
    return rows.map((row) => ({ id: row.id, ...(row.queue === JOB ? parse(String(row.body)) : messageIn(row)) }));
  }

  async delete(id: string): Promise<void> {
    await this.#dialect.query(`delete from ${this.#table} where id = ${id}`);
  }

  /** Keeps the order of the sends, even if a schema is asynchronous. */
  readonly #sink: Sink = async (target, encode) => {
    const sending = Promise.all([encode(), this.#lastSend]).then(([message]) => this.#add({ target, message }));
    this.#lastSend = Promise.allSettled([this.#lastSend, sending]);
    await sending;
  };

  #add({ target, message }: Addressed, timer?: Stored["timer"]): Promise<unknown> {
    const { cohort: _, at: __, ...plain } = message;
    checkMessage({ target, message: plain });
    return this.#insert(JOB, { target, message, timer });
  }

  #insert(queue: string, body: unknown): Promise<unknown> {
    const { query, literal } = this.#dialect;
    return query(`insert into ${this.#table} (queue, body) values ('${queue}', ${literal(JSON.stringify(body))})`);
  }

  /** Some ORMs convert other types than text, and names with several words. */
  async #select(condition: string): Promise<readonly Row[]> {
    const { query, fromBytes, isOwn } = this.#dialect;
    const rows = await query(
      `select concat(id) as id, queue, exchange, routing_key as route, body, ${fromBytes} as bytes, nullif(concat(options), '') as options
       from ${this.#table} job where ${condition} and ${isOwn} order by job.id`,
    );
    return rows.map((row) => ({ ...row, key: row.route, age: "0", fault: null }) as Row);
  }
}

export const queueOf = ({ target }: Addressed): string | undefined => ("queue" in target ? target.queue : undefined);

/** A statement after the function's end might follow the test's ROLLBACK, and commit. */
async function guarded(collector: Collector, run: Run, ...[statement, values]: Parameters<Run>): Promise<unknown> {
  collector.refuseAfterEnd();
  const text = String(Object(statement).sql ?? statement);
  if (isCommit(text) || ["commit", "rollback"].includes(kindOf(text)))
    throw new Error("a transaction's function must not begin or end a transaction: use a savepoint to nest");
  // A savepoint can't have an isolation level of its own.
  return /^\s*set transaction isolation level [\w ,]+;?$/i.test(text) ? { rows: [] } : run(statement, values);
}

export function dueAtMsOf({ at, inSeconds = 0, cron, timeZone = "UTC" }: Omit<TimerInput, "message">): number {
  if (cron === undefined) return at === undefined ? Date.now() + inSeconds * 1_000 : new Date(at).getTime();
  const expression = plainCron(cron);
  if (typeof expression !== "string") throw new TypeError(`cron ${expression.fault}`);
  const first = firstOccurrence({ expression, timeZone }, Date.now(), "");
  if (typeof first !== "number") throw new TypeError(first.detail);
  return first;
}

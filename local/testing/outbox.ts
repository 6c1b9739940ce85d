/**
 * A test's jobs are rows of the outbox, in its own transaction. So a rollback forgets them, and the jobs of triggers are among them.
 * A real outbox has no timers or cohorts. Here they are in one more option of a row, which never commits.
 */
import type { MessageInput, TimerInput } from "../../client/src/api.ts";
import type { Addressed, Work } from "../../client/src/coordinator/branch.ts";
import { type Columns, columnsOf, messageIn, type Row } from "../../client/src/outbox/rows.ts";
import { Collector, type Outgoing, type Sink } from "../../client/src/queues/collector.ts";
import type { Declared } from "../../client/src/queues/queue.ts";
import type { Dialect } from "./dialects.ts";

export interface Stored extends Addressed {
  readonly id: string;
  readonly timer?: Omit<TimerInput, "message"> & { readonly key: string };
}

const KIT = "cairn-test";

export class TestOutbox {
  readonly dialect: Dialect;
  readonly #table: string;
  #lastSend: Promise<unknown> = Promise.resolve();

  constructor(dialect: Dialect, table: string) {
    this.dialect = dialect;
    this.#table = table;
  }

  /** Runs a transaction's function with the real collector, and stores what it has sent. */
  async collect<R>(declared: Declared, work: (tx: Outgoing) => R | Promise<R>): Promise<R> {
    // A mark is a row without a destination, which a rollback to a savepoint removes.
    let marks = 0;
    const set = (): Promise<number> => {
      const mark = ++marks;
      return this.#insert({ body: String(mark) }).then(() => mark);
    };
    const remaining = async (): Promise<ReadonlySet<number>> => {
      const rows = marks === 0 ? [] : await this.#select("queue is null and exchange is null");
      for (const { id } of rows) await this.delete(id);
      return new Set(rows.map(({ body }) => Number(body)));
    };
    const collector = new Collector(declared, { set, remaining }, this.#sink);
    let result: R | undefined;
    const collected = await collector.collect(async () => {
      result = await work({ ...collector.outgoing, ...this.dialect.members });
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
      await this.#add({ target: { queue }, message }, { key, ...when });
    }
  }

  async cancelTimer(queue: string, key: string): Promise<boolean> {
    const old = (await this.read()).find((job) => job.timer?.key === key && queueOf(job) === queue);
    if (old !== undefined) await this.delete(old.id);
    return old !== undefined;
  }

  async read(): Promise<readonly Stored[]> {
    return (await this.#select("(queue is not null or exchange is not null)")).map((row) => {
      const { [KIT]: extra, ...options } = JSON.parse(row.options ?? "{}") ?? {};
      const { target, message } = messageIn(extra ? { ...row, options: JSON.stringify(options) } : row);
      const cohort = extra?.cohort && { cohort: extra.cohort };
      return { id: row.id, target, message: { ...message, ...cohort }, timer: extra?.timer };
    });
  }

  async delete(id: string): Promise<void> {
    await this.dialect.query(`delete from ${this.#table} where id = ${id}`);
  }

  /** Keeps the order of the sends, even if a schema is asynchronous. */
  readonly #sink: Sink = async (target, encode) => {
    const sending = Promise.all([encode(), this.#lastSend]).then(([message]) => this.#add({ target, message }));
    this.#lastSend = Promise.allSettled([this.#lastSend, sending]);
    await sending;
  };

  #add({ target, message: { cohort, ...message } }: Addressed, timer?: Stored["timer"]): Promise<unknown> {
    const columns = columnsOf(target, message as MessageInput);
    const extra = (cohort || timer) && { [KIT]: { cohort, timer } };
    return this.#insert({ ...columns, options: JSON.stringify({ ...JSON.parse(String(columns.options)), ...extra }) });
  }

  #insert({ queue, exchange, key, body, options, bytes }: Partial<Columns>): Promise<unknown> {
    const { query, literal, toBytes } = this.dialect;
    const text = (value?: string | null): string => (typeof value === "string" ? literal(value) : "null");
    const values = [...[queue, exchange, key, body, options].map(text), toBytes(text(bytes))];
    return query(`insert into ${this.#table} (queue, exchange, routing_key, body, options, bytes) values (${values})`);
  }

  /** Some ORMs convert other types than text, and names with several words. */
  async #select(condition: string): Promise<readonly Row[]> {
    const { query, fromBytes, isOwn } = this.dialect;
    const rows = await query(
      `select concat(id) as id, queue, exchange, routing_key as route, body, ${fromBytes} as bytes, nullif(concat(options), '') as options
       from ${this.#table} job where ${condition} and ${isOwn} order by job.id`,
    );
    return rows.map((row) => ({ ...row, key: row.route, age: "0", fault: null }) as Row);
  }
}

export const queueOf = ({ target }: Addressed): string | undefined => ("queue" in target ? target.queue : undefined);

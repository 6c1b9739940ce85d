/** One life of a client process: an application that uses only the client's public API, and the real driver `pg`. */
import type { Duplex } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import { fromKysely } from "../../../client/src/databases/postgres/adapters/kysely.ts";
import { Cairn, CairnError, type Consumer, type Message } from "../../../client/src/index.ts";
import {
  OutcomeUnknownError,
  type PushHandler,
  type Transaction,
  type Transactions,
  withPostgres,
} from "../../../client/src/postgres.ts";
import { meetingOf } from "../../client/crowd.ts";
import type { Chance } from "../history/random.ts";
import type { Happening, Send, Situation } from "./history.ts";

/** No key of `effects` is unique: a second effect must show, and not fail. */
export const TABLES = `
  drop schema if exists app, cairn cascade;
  create schema app;
  create schema cairn;
  create table app.rows (message text primary key);
  create table app.effects (id serial, message text not null);`;

/** The consumers of `plain` have no transactions. The messages of `archive` stay until the end. */
export const queues = {
  orders: { maxPerGroup: 4 },
  small: { maxMessages: 3 },
  pushed: { push: { target: { function: "handler" }, batchSize: 10, timeoutSeconds: 10 } },
  plain: {},
  archive: {},
} as const;

export interface Surroundings {
  readonly name: string;
  readonly chance: Chance;
  readonly hasOutbox: boolean;
  /** After one such row, no flush succeeds. */
  readonly writesInvalidRows: boolean;
  readonly newSocket: () => Duplex;
  /** Runs the calls of the subscription until `isAlive` fails. */
  readonly serve: (handler: PushHandler, isAlive: () => boolean) => Promise<void>;
  /** Returns the number of events. */
  readonly note: (happening: Happening) => number;
  /** The bodies of the messages on a queue, or undefined if the service has failed. */
  readonly browse: (queue: string) => Promise<readonly string[] | undefined>;
  /** Then no transaction begins, and no handler fails or dawdles. */
  readonly isOver: () => boolean;
}

type Tx = Pick<Transaction<unknown>, "query" | "send">;

class Abort extends Error {}

export class Application {
  readonly #at: Surroundings;
  readonly #chance: Chance;
  readonly #pool: pg.Pool;
  readonly #consumers: Consumer[] = [];
  #db: Transactions<unknown> | undefined;
  #hasOrm = false;
  #isStopping = false;
  #numbers = 0;

  constructor(surroundings: Surroundings) {
    const { chance, newSocket } = surroundings;
    this.#at = surroundings;
    this.#chance = chance;
    const max = chance.of([4, 10]);
    this.#pool = new pg.Pool({ user: "postgres", database: "postgres", ssl: false, max, stream: newSocket });
  }

  /** Rejects if a server is down. */
  async start(): Promise<void> {
    const [chance, pool] = [this.#chance, this.#pool];
    // The simulation replaces `fetch`, and this name leads nowhere.
    const cairn = new Cairn({ url: "http://cairn.invalid", retryForMs: chance.of([30_000, 30_000, 3_000]) });
    const recoverEverySeconds = chance.of([2, 10, 30]);
    const options = { schema: "cairn", outbox: this.#at.hasOutbox, recoverEverySeconds, onError: this.report };
    // With an ORM, the client has to look up whether a transaction has committed.
    this.#hasOrm = chance.isOneIn(4);
    const db: Transactions<unknown> = this.#hasOrm
      ? await withPostgres(cairn, fromKysely(new Kysely({ dialect: new PostgresDialect({ pool }) }), { pool }), options)
      : await withPostgres(cairn, pool, options);
    this.#db = db;
    for (const queue of ["orders", "small"]) this.#consume(db, queue);
    this.#consumePlainly(cairn);
    this.#at.serve(this.#pushHandler(db), () => !this.#isStopping).catch(this.#noteBug);
    for (let left = chance.whole(1, 3); left > 0; left--) this.#produce(db).catch(this.#noteBug);
    if (this.#at.hasOutbox && chance.isOneIn(2)) this.#keepFlushing(db).catch(this.#noteBug);
  }

  /** As the manual says. What is left at a deadline is the work of other processes. */
  async stop(withinMs: number): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#consumers.map((consumer) => consumer.stop({ withinMs }).catch(this.report)));
    await this.#db?.stop({ withinMs });
  }

  readonly report = (error: unknown): void => {
    if (isBug(error)) this.#noteBug(error);
    else if (!(error instanceof Abort)) this.#at.note({ what: "report", line: textOf(error) });
  };

  readonly #noteBug = (error: unknown): void => void this.#at.note({ what: "bug", line: inspect(error) });

  #reach(name: Situation): void {
    this.#at.note({ what: "situation", name });
  }

  #newName(): string {
    return `${this.#at.name}/${++this.#numbers}`;
  }

  async #produce(db: Transactions<unknown>): Promise<void> {
    const { chance, isOver } = this.#at;
    while (!isOver() && !this.#isStopping) {
      // A burst lets transactions share their calls, and a quick sequence lets one overtake another.
      const length = chance.of(this.#at.hasOutbox ? [1, 1, 1, 4] : [1, 4]);
      const crowd = length > 1 && !chance.isOneIn(4) ? meetingOf(length) : undefined;
      await Promise.all(Array.from({ length }, () => this.#transact(db, crowd)));
      await sleep(chance.whole(0, chance.of([10, 10, 200, 8_000])));
    }
  }

  /** The transactions of a crowd end at about the same time, and have no groups, so that they can share a pack. */
  async #transact(db: Transactions<unknown>, crowd: (() => Promise<void>) | undefined): Promise<void> {
    const { chance, hasOutbox, note } = this.#at;
    const transaction = this.#newName();
    const work = async (tx: Tx): Promise<void> => {
      for (let left = chance.of([1, 1, 2, 3]); left > 0; left--)
        await this.#sendAny(tx, transaction, crowd === undefined);
      // The others may have failed, or be waiting for this connection.
      if (crowd !== undefined) await Promise.race([crowd(), sleep(500)]);
      if (chance.isOneIn(12)) throw new Abort();
    };
    const isOwn = hasOutbox && !this.#hasOrm && chance.isOneIn(5);
    try {
      await (isOwn ? this.#inOwnTransaction(db, work) : db.transaction(work));
      note({ what: "result", transaction, result: "committed" });
    } catch (error) {
      const isFull = error instanceof CairnError && error.code === "resource-limit-exceeded";
      const isUnknown = error instanceof OutcomeUnknownError;
      if (isBug(error)) this.#noteBug(error);
      if (isFull) this.#reach("a transaction refused by a full queue");
      if (isUnknown) this.#reach("a transaction with an unknown outcome");
      const result = error instanceof Abort || isFull ? "aborted" : isUnknown || isOwn ? "unknown" : "failed";
      note({ what: "result", transaction, result, error: textOf(error) });
    }
  }

  async #inOwnTransaction(db: Transactions<unknown>, work: (tx: Tx) => Promise<void>): Promise<void> {
    const client = await this.#pool.connect();
    try {
      await client.query("begin");
      const query: Tx["query"] = (text, values = []) => client.query<never>(text, [...values]);
      await work({ send: db.within(client).send, query });
      await client.query("commit");
      client.release();
      this.#reach("a send in the application's own transaction");
    } catch (error) {
      client.release(true);
      throw error;
    }
  }

  async #sendAny(tx: Tx, transaction: string, hasGroups: boolean): Promise<void> {
    const { chance, hasOutbox, writesInvalidRows } = this.#at;
    const queue = chance.of(["orders", "orders", "pushed", "pushed", "plain", "plain", "archive", "archive", "small"]);
    const group = hasGroups ? chance.of<{ group?: string }>([{}, { group: "g" }, { group: "g" }, { group: "h" }]) : {};
    if (hasOutbox && writesInvalidRows && chance.isOneIn(10)) {
      const message = await this.#write(tx, { transaction, queue, fate: "invalid" });
      await tx.query("insert into cairn.cairn_outbox (queue, body, options) values ($1, $2, '[]')", [queue, message]);
    } else if (chance.isOneIn(12)) {
      await tx.query("savepoint attempt");
      await tx.send(queue, await this.#write(tx, { transaction, queue, fate: "undone" }));
      await tx.query("rollback to savepoint attempt");
      this.#reach("a send undone by a savepoint");
    } else await tx.send(queue, await this.#write(tx, { transaction, queue, ...group }), group);
    if (this.#hasOrm) this.#reach("a send through an ORM");
  }

  /** Writes the row of a new message, and returns its name. */
  async #write(tx: Tx, send: Omit<Send, "what" | "message" | "hasOutbox">): Promise<string> {
    const message = this.#newName();
    await tx.query("insert into app.rows values ($1)", [message]);
    this.#at.note({ what: "send", message, hasOutbox: this.#at.hasOutbox, ...send });
    return message;
  }

  async #keepFlushing(db: Transactions<unknown>): Promise<void> {
    while (!this.#at.isOver() && !this.#isStopping) {
      await this.#flush(db);
      await sleep(this.#chance.whole(0, 2_000));
    }
  }

  async #flush(db: Transactions<unknown>): Promise<void> {
    const { note, browse } = this.#at;
    const since = note({ what: "call", line: "flush" });
    try {
      await db.flush({ withinMs: 5_000 });
    } catch (error) {
      return this.report(error);
    }
    const found = await browse("archive");
    if (found === undefined) return;
    note({ what: "flush", since, queue: "archive", found });
    this.#reach("a flush succeeded");
  }

  #consume(db: Transactions<unknown>, queue: string): void {
    const chance = this.#chance;
    const options = { concurrency: chance.whole(1, 3), leaseSeconds: chance.of([3, 3, 30]), onError: this.report };
    const consumer = chance.isOneIn(2)
      ? db.consume<string>(queue, (message, tx) => this.#handle([message], tx), options)
      : db.consumeBatch<string>(queue, (messages, tx) => this.#handle(messages, tx), { ...options, batchSize: 5 });
    consumer.done.catch(this.#noteBug);
    this.#consumers.push(consumer);
  }

  #consumePlainly(cairn: Cairn): void {
    const { chance, isOver, note } = this.#at;
    const handle = async ({ body: message }: Message<string>): Promise<void> => {
      // Slow enough for a backlog, which makes the consumer accept and acquire in one call.
      if (!isOver()) await sleep(chance.whole(0, 4_000));
      if (!isOver() && chance.isOneIn(8)) throw new Abort();
      note({ what: "plainly handled", message });
    };
    const options = { concurrency: chance.whole(1, 2), leaseSeconds: chance.of([3, 30]), onError: this.report };
    const consumer = cairn.queue<string>("plain").consume(handle, options);
    consumer.done.catch(this.#noteBug);
    this.#consumers.push(consumer);
  }

  #pushHandler(db: Transactions<unknown>): PushHandler {
    const options = { concurrency: this.#chance.whole(1, 2) };
    if (this.#chance.isOneIn(4)) return db.handler<string>((message, tx) => this.#handle([message], tx), options);
    const handle = (messages: readonly Message<string>[], tx: Tx): Promise<void> =>
      this.#handle(messages, tx, "a pushed batch");
    return db.batchHandler(handle, { ...options, batchSize: this.#chance.of([3, 100]) });
  }

  async #handle(
    messages: readonly Message<string>[],
    tx: Tx,
    batch: "a batch" | "a pushed batch" = "a batch",
  ): Promise<void> {
    const { chance, isOver, note } = this.#at;
    const transaction = this.#newName();
    if (messages.length > 1) this.#reach(`${batch} handled`);
    const hasRun = messages.filter(({ group }) => group === "g").length > 1;
    for (const { body: message, signal } of messages) {
      const { rows } = await tx.query<{ seen: boolean }>(
        "insert into app.effects (message) values ($1) returning exists (select from app.rows where message = $1) as seen",
        [message],
      );
      note({ what: "handle", message, isRowVisible: rows[0]?.seen === true });
      if (chance.isOneIn(3)) await tx.send("archive", await this.#write(tx, { transaction, queue: "archive" }));
      if (!isOver() && chance.isOneIn(6)) await sleep(chance.whole(0, 5_000));
      if (signal.aborted && !this.#isStopping) this.#reach("a lease lost during its handler");
    }
    if (isOver() || !chance.isOneIn(8)) return;
    if (messages.length > 1) this.#reach(`${batch} failed`);
    if (hasRun) this.#reach("a run failed");
    throw new Abort();
  }
}

const textOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/** A mistake in a program, or in a statement (class 42 of SQLSTATE), is no result of a fault. */
const isBug = (error: unknown): boolean =>
  [TypeError, ReferenceError, RangeError, SyntaxError].some((kind) => error instanceof kind) ||
  (error instanceof pg.DatabaseError && error.code?.startsWith("42") === true);

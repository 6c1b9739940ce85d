/** One life of a client process: an application that uses only the client's public API, and the real driver `pg`. */
import type { Duplex } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import { fromKysely } from "../../../client/src/databases/postgres/adapters/kysely.ts";
import { Cairn, CairnError, type Consumer, type Message, outsideTransaction } from "../../../client/src/index.ts";
import {
  type LongHandler,
  OutcomeUnknownError,
  type PushHandler,
  type Transaction,
  type Transactions,
  withPostgres,
} from "../../../client/src/postgres.ts";
import { meetingOf } from "../../client/support/crowd.ts";
import type { Chance } from "../history/random.ts";
import { anyKey, anyPriority, type JobFields, MAX_BYTES, ofAnySize } from "../mixed-work.ts";
import type { Happening, Send, Situation } from "./history.ts";
import { asLongJob } from "./long-jobs.ts";

/** No key of `effects` is unique: a second effect must show, and not fail. Two equal `claims` make a COMMIT fail. */
export const TABLES = `
  drop schema if exists app, cairn cascade;
  create schema app;
  create schema cairn;
  create table app.rows (message text primary key);
  create table app.effects (id serial, message text not null);
  create table app.claims (name text unique deferrable initially deferred);`;

/** The consumers of `plain` have no transactions. The messages of `archive` stay until the end. */
export const queues = {
  orders: { maxPerGroup: 4, priorities: 3, maxBytes: MAX_BYTES },
  small: { maxMessages: 3 },
  pushed: { push: { target: { function: "handler" }, batchSize: 10, timeoutSeconds: 10 } },
  plain: {},
  archive: {},
} as const;

export interface Surroundings {
  readonly name: string;
  readonly chance: Chance;
  /** It sets `outbox: true`. Otherwise, Cairn gets or checks some of its jobs before the commit. */
  readonly hasOutbox: boolean;
  /** With an ORM, the client has to look up whether a transaction has committed. */
  readonly hasOrm: boolean;
  /** Then nearly all transactions meet others, handlers too, and some send in bulk. */
  readonly isMixed: boolean;
  /** Then most messages of `orders` and `pushed` have a key of their own, and are cancelled at about the end of their handler. */
  readonly hasCancels: boolean;
  /** Its consumers with a database, and its pushed function, run long jobs. */
  readonly hasLongJobs: boolean;
  /** Its consumer of `orders` can take rounds: it sends backlogs without priorities, and its handlers are seldom slow. */
  readonly hasPrefetch: boolean;
  /** It believes that it runs in Lambda, so it shares hand-overs, and starts no timer for recovery. */
  readonly isFunction: boolean;
  /** After one such row, no flush succeeds. */
  readonly writesInvalidRows: boolean;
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

/** The simulation replaces `fetch`, and this name leads nowhere. */
export const CAIRN_URL = "http://cairn.invalid";

class Abort extends Error {}

/** Transactions that end at about the same time, so that they can share a pack. */
interface Meeting {
  /** Resolves when all its senders have called it. */
  readonly arrive: () => Promise<void>;
  /** Handlers join by waiting for this. */
  readonly isComplete: Promise<void>;
  /** `bulk`: the senders send more than one batch to `archive`. `ordered`: they compete for a few groups and keys. */
  readonly kind: "usual" | "bulk" | "ordered";
}

/** The fewest transactions that the client waits for. */
const BURST = 4;
/** The client packs only transactions with up to 20 messages, so a second batch takes many of them. */
const BULK = { senders: 9, messages: [16, 20] } as const;

/** Time to handle a backlog. Otherwise the faults would be over before the first round. */
const BACKLOG_PAUSE_MS = 1_500;

const CONFLICT = "do $$ begin raise serialization_failure; end $$";

export class Application {
  readonly #at: Surroundings;
  readonly #chance: Chance;
  readonly #pool: pg.Pool;
  readonly #consumers: Consumer[] = [];
  #db: Transactions<unknown> | undefined;
  #meeting: Meeting | undefined;
  /** Few, because each send is a statement. */
  #bulksLeft = 1;
  #isStopping = false;
  #numbers = 0;

  constructor(surroundings: Surroundings, newSocket: () => Duplex) {
    const { chance } = surroundings;
    this.#at = surroundings;
    this.#chance = chance;
    const max = surroundings.isMixed ? 20 : chance.of([4, 10]);
    this.#pool = new pg.Pool({ user: "postgres", database: "postgres", ssl: false, max, stream: newSocket });
  }

  /** Rejects if a server is down. */
  async start(): Promise<void> {
    const [chance, pool] = [this.#chance, this.#pool];
    // With little time, transactions share no calls.
    const retryForMs = this.#at.isMixed ? 30_000 : chance.of([30_000, 30_000, 3_000]);
    const cairn = new Cairn({ url: CAIRN_URL, retryForMs });
    const recoverEverySeconds = chance.of([2, 10, 30]);
    const options = { schema: "cairn", outbox: this.#at.hasOutbox, recoverEverySeconds, onError: this.report };
    // The client reads this before its first wait.
    if (this.#at.isFunction) process.env.AWS_LAMBDA_FUNCTION_NAME = this.#at.name;
    const opening = this.#at.hasOrm
      ? withPostgres(cairn, fromKysely(new Kysely({ dialect: new PostgresDialect({ pool }) }), { pool }), options)
      : withPostgres(cairn, pool, options);
    delete process.env.AWS_LAMBDA_FUNCTION_NAME;
    const db: Transactions<unknown> = await opening;
    this.#db = db;
    if (this.#at.isFunction) this.#keepRecovering(db).catch(this.#noteBug);
    for (const queue of ["orders", "small"]) this.#consume(db, queue);
    this.#consumePlainly(cairn);
    this.#at.serve(this.#pushHandler(db), () => !this.#isStopping).catch(this.#noteBug);
    for (let left = this.#at.isMixed ? 1 : chance.whole(1, 3); left > 0; left--) this.#produce(db).catch(this.#noteBug);
    if (!this.#at.isMixed && chance.isOneIn(2)) this.#keepFlushing(db).catch(this.#noteBug);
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
      const length = chance.of(this.#at.hasOutbox ? [1, 1, 1, BURST] : [1, BURST]);
      if (this.#at.hasPrefetch) await this.#transact(db).then(() => sleep(BACKLOG_PAUSE_MS));
      else if (this.#at.isMixed || (length > 1 && !chance.isOneIn(4))) await this.#meet(db, BURST);
      else await Promise.all(Array.from({ length }, () => this.#transact(db)));
      await sleep(chance.whole(0, chance.of([10, 10, 200, 8_000])));
    }
  }

  async #meet(db: Transactions<unknown>, usualSenders: number): Promise<void> {
    const isBulk = this.#at.isMixed && this.#chance.isOneIn(2) && this.#bulksLeft-- > 0;
    const senders = isBulk ? BULK.senders : usualSenders;
    const [arrived, { promise: isComplete, resolve }] = [meetingOf(senders), Promise.withResolvers<void>()];
    const kind = isBulk ? "bulk" : this.#chance.isOneIn(3) ? "ordered" : "usual";
    const meeting: Meeting = { arrive: () => arrived().then(resolve), isComplete, kind };
    this.#meeting = meeting;
    await Promise.all(Array.from({ length: senders }, () => this.#transact(db, meeting)));
    if (this.#meeting === meeting) this.#meeting = undefined;
  }

  /** Some parts of a pack fail after its prepare, so that a message with the wrong part gets the wrong outcome. */
  async #endWith(others: Promise<void>, tx: Tx, transaction: string): Promise<void> {
    if (this.#chance.isOneIn(this.#at.isMixed ? 3 : 12))
      await tx.query("insert into app.claims values ($1), ($1)", [transaction]);
    // The others may have failed, or be waiting for this connection.
    await Promise.race([others, sleep(1_000)]);
    // So the parts of the pack have any order.
    await sleep(this.#chance.whole(0, 3));
  }

  async #transact(db: Transactions<unknown>, meeting?: Meeting): Promise<void> {
    const { chance, note } = this.#at;
    const transaction = this.#newName();
    const isApart = meeting?.kind === "usual" && !chance.isOneIn(6);
    const work = async (tx: Tx): Promise<void> => {
      if (meeting?.kind === "bulk") await this.#sendBulk(tx, transaction);
      else if (this.#at.hasPrefetch && !chance.isOneIn(3)) await this.#sendBacklog(tx, transaction);
      else if (meeting === undefined && chance.isOneIn(5)) await this.#sendRun(tx, transaction);
      else for (let left = chance.of([1, 1, 2, 3]); left > 0; left--) await this.#sendAny(tx, transaction, isApart);
      if (meeting !== undefined) await this.#endWith(meeting.arrive(), tx, transaction);
      if (chance.isOneIn(12)) throw new Abort();
      if (!isOwn) note({ what: "return", transaction });
    };
    const isOwn = !this.#at.isMixed && !this.#at.hasOrm && chance.isOneIn(5);
    try {
      await (isOwn ? this.#inOwnTransaction(db, work) : db.transaction(work));
      note({ what: "result", transaction, result: "committed" });
    } catch (error) {
      const isFull = error instanceof CairnError && error.code === "resource-limit-exceeded";
      const isUnknown = error instanceof OutcomeUnknownError;
      if (isBug(error)) this.#noteBug(error);
      if (isFull) this.#reach("a transaction refused by a full queue");
      if (isUnknown) this.#reach("a transaction with an unknown outcome");
      const result =
        error instanceof Abort || isFull || isClaimed(error) ? "aborted" : isUnknown || isOwn ? "unknown" : "failed";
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

  async #sendAny(tx: Tx, transaction: string, isApart: boolean): Promise<void> {
    const { chance, isMixed, writesInvalidRows } = this.#at;
    const any = chance.of(["orders", "orders", "pushed", "pushed", "plain", "plain", "archive", "archive", "small"]);
    const queue = isMixed && !chance.isOneIn(4) ? "orders" : any;
    const group = chance.of<{ group?: string }>([{}, { group: "g" }, { group: "g" }, { group: "h" }]);
    const contested = queue === "orders" && !chance.isOneIn(3) ? this.#anyKey(2) : group;
    const isToCancel = this.#at.hasCancels && ["orders", "pushed"].includes(queue) && !chance.isOneIn(4);
    const usual = isApart ? this.#fieldsApart(queue) : contested;
    const options = isToCancel ? { key: `cancel ${queue} ${this.#newName()}` } : usual;
    if (writesInvalidRows && chance.isOneIn(10)) {
      const message = await this.#write(tx, { transaction, queue, fate: "invalid" });
      await tx.query("insert into cairn.cairn_outbox (queue, body, options) values ($1, $2, '[]')", [queue, message]);
    } else if (chance.isOneIn(12)) {
      await tx.query("savepoint attempt");
      await tx.send(queue, await this.#write(tx, { transaction, queue, fate: "undone" }));
      await tx.query("rollback to savepoint attempt");
      this.#reach("a send undone by a savepoint");
    } else await tx.send(queue, await this.#write(tx, { transaction, queue, ...options }), options);
    if (this.#at.hasOrm) this.#reach("a send through an ORM");
  }

  /** The transactions of one meeting seldom share these, but a later meeting has the same groups and keys again. */
  #fieldsApart(queue: string): Pick<Send, "group" | "key" | "priority"> {
    const chance = this.#chance;
    const group = { group: `g${chance.whole(1, 6)}` };
    const priority = this.#at.hasPrefetch ? {} : { priority: anyPriority(chance) };
    return queue === "orders"
      ? chance.of<JobFields>([{}, priority, priority, group, this.#anyKey()])
      : chance.of([{}, {}, group]);
  }

  /** A queue without priorities refuses one. */
  #anyKey(count?: number): Pick<Send, "key" | "priority"> {
    const keyed = anyKey(this.#chance, count);
    return this.#at.hasPrefetch ? { key: keyed.key } : keyed;
  }

  async #sendBulk(tx: Tx, transaction: string): Promise<void> {
    const messages = Array.from({ length: this.#chance.whole(...BULK.messages) }, () => this.#newName());
    await tx.query("insert into app.rows select unnest($1::text[])", [messages]);
    for (const message of messages) {
      this.#at.note({ what: "send", message, hasOutbox: false, transaction, queue: "archive" });
      await tx.send("archive", message);
    }
  }

  /** Enough for a round. */
  async #sendBacklog(tx: Tx, transaction: string): Promise<void> {
    const { chance, hasOutbox, note } = this.#at;
    const messages = Array.from({ length: chance.whole(4, 10) }, () => this.#newName());
    await tx.query("insert into app.rows select unnest($1::text[])", [messages]);
    for (const message of messages) {
      note({ what: "send", message, hasOutbox, transaction, queue: "orders" });
      await tx.send("orders", message);
    }
  }

  /** Other sends seldom leave two messages of one group next to each other. */
  async #sendRun(tx: Tx, transaction: string): Promise<void> {
    const [queue, group] = ["orders", "g"];
    for (let left = this.#chance.whole(2, 4); left > 0; left--)
      await tx.send(queue, await this.#write(tx, { transaction, queue, group }), { group });
  }

  /** Writes the row of a new message, and returns its name. */
  async #write(tx: Tx, send: Omit<Send, "what" | "message" | "hasOutbox">): Promise<string> {
    const message = ofAnySize(this.#chance, this.#newName());
    await tx.query("insert into app.rows values ($1)", [message]);
    this.#at.note({ what: "send", message, hasOutbox: this.#at.hasOutbox, ...send });
    return message;
  }

  /** As `CairnRecovery` does. */
  async #keepRecovering(db: Transactions<unknown>): Promise<void> {
    for (await sleep(60_000); !this.#isStopping; await sleep(60_000)) await db.recoveryHandler().catch(this.report);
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
    const { isMixed, name } = this.#at;
    const hasRounds = this.#at.hasPrefetch && queue === "orders";
    const concurrency = isMixed || (hasRounds && chance.isOneIn(2)) ? 4 : chance.whole(1, 3);
    const leaseSeconds = chance.of(hasRounds ? [15, 15, 30] : [3, 3, 30]);
    const options = { name, concurrency, leaseSeconds, onError: this.report };
    // A transaction that accepts several messages is never packed.
    const consumer = this.#at.hasLongJobs
      ? db.consumeLong<string>(queue, this.#longHandler(), options)
      : isMixed || hasRounds || chance.isOneIn(2)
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
    const options = {
      name: this.#at.name,
      concurrency: chance.whole(1, 2),
      leaseSeconds: chance.of([3, 30]),
      onError: this.report,
    };
    const consumer = cairn.queue<string>("plain").consume(handle, options);
    consumer.done.catch(this.#noteBug);
    this.#consumers.push(consumer);
  }

  #pushHandler(db: Transactions<unknown>): PushHandler {
    const options = { concurrency: this.#chance.whole(1, 2) };
    if (this.#at.hasLongJobs) return db.longHandler<string>(this.#longHandler(), options);
    if (this.#chance.isOneIn(4)) return db.handler<string>((message, tx) => this.#handle([message], tx), options);
    const handle = (messages: readonly Message<string>[], tx: Tx): Promise<void> =>
      this.#handle(messages, tx, "a pushed batch");
    return db.batchHandler(handle, { ...options, batchSize: this.#chance.of([3, 100]) });
  }

  #longHandler(): LongHandler<string, Tx> {
    const { chance, hasCancels, isOver } = this.#at;
    const cancel = (message: Message<string>): void => {
      if (hasCancels && chance.isOneIn(3)) cancelSoon(this.#at, message, false).catch(this.report);
    };
    return asLongJob(this.#at, cancel, async (message, tx: Tx) => {
      await this.#handle([message], tx);
      // This statement meets more faults than others, and it comes last, so that a repetition has rows and sends to undo.
      await tx.query(!isOver() && chance.isOneIn(8) ? CONFLICT : "select 'last step'");
    });
  }

  async #handle(
    messages: readonly Message<string>[],
    tx: Tx,
    batch: "a batch" | "a pushed batch" = "a batch",
  ): Promise<void> {
    const { chance, hasPrefetch, isMixed, isOver, note } = this.#at;
    // Rounds pause if many jobs fail, or are slow.
    const failsOneIn = hasPrefetch ? 16 : 8;
    const dawdlesOneIn = hasPrefetch || isMixed ? 30 : 6;
    const transaction = this.#newName();
    if (messages.length > 1) this.#reach(`${batch} handled`);
    const hasRun = messages.filter(({ group }) => group === "g").length > 1;
    for (const { body: message, signal } of messages) {
      try {
        const { rows } = await tx.query<{ seen: boolean }>(
          "insert into app.effects (message) values ($1) returning exists (select from app.rows where message = $1) as seen",
          [message],
        );
        note({ what: "handle", message, isRowVisible: rows[0]?.seen === true });
        if (chance.isOneIn(3)) await tx.send("archive", await this.#write(tx, { transaction, queue: "archive" }));
        if (!isOver() && chance.isOneIn(dawdlesOneIn)) await sleep(chance.whole(0, hasPrefetch ? 2_000 : 5_000));
      } finally {
        // A lost lease rolls the transaction back, so a statement above may have thrown.
        if (signal.reason?.code === "delivery-lost") this.#reach("a lease lost during its handler");
      }
    }
    if (!isOver() && isMixed && !hasPrefetch && messages.length === 1) await this.#joinSenders(tx, transaction);
    // Also after the faults, which often keep most jobs in the outbox until then.
    if (this.#at.hasCancels)
      for (const message of messages) cancelSoon(this.#at, message, messages.length > 1).catch(this.report);
    // Few batches hold a run, so those fail more often.
    if (isOver() || !chance.isOneIn(hasRun ? 2 : failsOneIn)) return;
    if (messages.length > 1) this.#reach(`${batch} failed`);
    if (hasRun) this.#reach("a run failed");
    throw new Abort();
  }

  /** Lets a handler share a pack with senders, and with the other handlers that run now. */
  async #joinSenders(tx: Tx, transaction: string): Promise<void> {
    const db = this.#db;
    if (this.#meeting === undefined && db !== undefined && !this.#isStopping)
      outsideTransaction(() => this.#meet(db, BURST - 1)).catch(this.#noteBug);
    if (this.#meeting !== undefined) await this.#endWith(this.#meeting.isComplete, tx, transaction);
  }
}

/** Cancels a job whose key begins with "cancel" and the name of its queue. Of a batch, it spares about half. */
export const cancelSoon = async (
  { chance, note }: Surroundings,
  { body: message, key = "" }: Message<string>,
  isInBatch: boolean,
): Promise<void> => {
  const [mark, queue = ""] = key.split(" ");
  if (mark !== "cancel" || (isInBatch && chance.isOneIn(2))) return;
  await sleep(chance.whole(0, chance.of([5, 30, 100])));
  note({ what: "cancel", message, queue, key });
  // The handler's own client would first wait for its commits.
  const answer = await new Cairn({ url: CAIRN_URL }).queue(queue).cancelJob(key);
  note({ what: "cancel answered", message, answer });
  const work = `${queue === "pushed" ? "a pushed" : "a"} ${isInBatch ? "batch" : "job"}` as const;
  if (answer !== "none") note({ what: "situation", name: `a cancel in ${work}: ${answer}` });
};

const isClaimed = (error: unknown): boolean => error instanceof pg.DatabaseError && error.code === "23505";

export const textOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/** A mistake in a program, or in a statement (class 42 of SQLSTATE), is no result of a fault. */
export const isBug = (error: unknown): boolean =>
  [TypeError, ReferenceError, RangeError, SyntaxError].some((kind) => error instanceof kind) ||
  (error instanceof pg.DatabaseError && error.code?.startsWith("42") === true);

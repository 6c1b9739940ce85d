/** One life of a small application that works with any database: it sends jobs, handles them, and cancels most of them. */
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import type { DatabaseTransactions } from "../../../../client/src/db/transactions.ts";
import { Cairn, type Consumer, type Message } from "../../../../client/src/index.ts";
import { OutcomeUnknownError } from "../../../../client/src/mysql.ts";
import type { Outgoing } from "../../../../client/src/queues/collector.ts";
import { CAIRN_URL, cancelSoon, isBug, type Surroundings, textOf } from "../application.ts";
import { asLongJob } from "../long-jobs.ts";
import type { TableName } from "../setup.ts";

/** How the application uses its database. */
export interface Access<Tx> {
  readonly hasOutbox: boolean;
  open(
    cairn: Cairn,
    options: { readonly recoverEverySeconds: number; readonly onError: (error: unknown) => void },
  ): Promise<DatabaseTransactions<Tx>>;
  /** Adds a row even if the message has one: a second effect must show, and not fail. */
  write(tx: Tx, table: TableName, message: string): Promise<unknown>;
  hasRow(tx: Tx, message: string): Promise<boolean>;
}

export class CancellingApplication<Tx extends Outgoing> {
  readonly #at: Surroundings;
  readonly #access: Access<Tx>;
  #db: DatabaseTransactions<Tx> | undefined;
  #consumer: Consumer | undefined;
  #isStopping = false;

  constructor(surroundings: Surroundings, access: Access<Tx>) {
    this.#at = surroundings;
    this.#access = access;
  }

  /** Rejects if a server is down. */
  async start(): Promise<void> {
    const { chance, hasLongJobs, name, serve } = this.#at;
    const cairn = new Cairn({ url: CAIRN_URL, retryForMs: chance.of([30_000, 30_000, 3_000]) });
    const db = await this.#access.open(cairn, { recoverEverySeconds: chance.of([5, 10]), onError: this.report });
    this.#db = db;
    const handleOne = (message: Message<string>, tx: Tx): Promise<void> => this.#handle([message], tx);
    const options = { name, leaseSeconds: chance.of([3, 3, 30]), onError: this.report };
    const cancel = (message: Message<string>): void => {
      if (chance.isOneIn(3)) cancelSoon(this.#at, message, false).catch(this.report);
    };
    const long = asLongJob(this.#at, cancel, handleOne);
    this.#consumer = hasLongJobs
      ? db.consumeLong("orders", long, { ...options, concurrency: 4 })
      : chance.isOneIn(2)
        ? db.consume("orders", handleOne, { ...options, concurrency: 4 })
        : db.consumeBatch("orders", this.#handle, { ...options, batchSize: 3 });
    this.#consumer.done.catch(this.#noteBug);
    const pushed = hasLongJobs
      ? db.longHandler(long)
      : chance.isOneIn(2)
        ? db.handler(handleOne)
        : db.batchHandler(this.#handle, { batchSize: 3 });
    serve(pushed, () => !this.#isStopping).catch(this.#noteBug);
    this.#produce(db).catch(this.#noteBug);
  }

  async stop(withinMs: number): Promise<void> {
    this.#isStopping = true;
    await this.#consumer?.stop({ withinMs }).catch(this.report);
    await this.#db?.stop({ withinMs });
  }

  readonly report = (error: unknown): void => {
    if (isBug(error)) this.#noteBug(error);
    else this.#at.note({ what: "report", line: textOf(error) });
  };

  readonly #noteBug = (error: unknown): void => void this.#at.note({ what: "bug", line: inspect(error) });

  async #produce(db: DatabaseTransactions<Tx>): Promise<void> {
    const { chance, isOver, name, note } = this.#at;
    for (let n = 1; !isOver() && !this.#isStopping; n++) {
      const transaction = `${name}/${n}`;
      try {
        await db.transaction((tx) => this.#send(tx, transaction));
        note({ what: "result", transaction, result: "committed" });
      } catch (error) {
        this.report(error);
        note({ what: "result", transaction, result: error instanceof OutcomeUnknownError ? "unknown" : "failed" });
      }
      await sleep(chance.whole(0, 4_000));
    }
  }

  async #send(tx: Tx, transaction: string): Promise<void> {
    const { chance, note } = this.#at;
    const queue = chance.of(["orders", "pushed"]);
    for (let left = chance.whole(2, 4); left > 0; left--) {
      const message = `${transaction}/${left}`;
      const key = `${chance.isOneIn(5) ? "keep" : "cancel"} ${queue} ${message}`;
      await this.#access.write(tx, "rows", message);
      note({ what: "send", transaction, message, queue, key, hasOutbox: this.#access.hasOutbox });
      await tx.send(queue, message, { key });
    }
  }

  readonly #handle = async (messages: readonly Message<string>[], tx: Tx): Promise<void> => {
    const { chance, isOver, note } = this.#at;
    for (const { body: message } of messages) {
      note({ what: "handle", message, isRowVisible: await this.#access.hasRow(tx, message) });
      await this.#access.write(tx, "effects", message);
    }
    if (isOver()) return;
    for (const message of messages) cancelSoon(this.#at, message, messages.length > 1).catch(this.report);
    // Some cancels get a head start on the prepare. In a long pause, the renewal of the lease reports them.
    await sleep(chance.whole(0, chance.isOneIn(10) ? 2_000 : chance.of([0, 0, 30])));
  };
}

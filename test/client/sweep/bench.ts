/**
 * Runs cases, one after the other, with one application, one wire, one schema and one queue for the orders' messages. Each case opens a
 * new pool and a new client. A queue for each case would make the sweep's time grow with the square of its cases: the service keeps the
 * counters of a deleted queue for a while, and reads all counters for each new client.
 *
 * The application makes its call, and meets the faults. When the call has returned, all stalls end, and a function is checked while
 * it is frozen. Then other callers commit, the application catches up with what is left, and the rows are held against the messages.
 * No check depends on where a timeout has fired, so a slow machine only makes a case take another path.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Queue } from "../../../client/src/queues/queue.ts";
import { xidPrefixOf } from "../../../client/src/xid-format.ts";
import { eventOf } from "../support/events.ts";
import { isInOrder } from "../support/long-trace.ts";
import type { Shop } from "../support/shop.ts";
import { byDialect, driver, isPostgres } from "../support/sql/database.ts";
import { insert, insertInOutbox } from "../support/sql/statements.ts";
import type { Event, Report } from "./application.ts";
import { type Application, startApplication } from "./application-process.ts";
import { type Case, type Flow, flows, UNDONE } from "./cases.ts";
import { Faults, type Seen } from "./faults.ts";
import { startWire, type Wire } from "./wire.ts";

export type Violation =
  | "row without message"
  | "message without row"
  | "committed twice"
  | "sent twice"
  | "wrong report"
  | "wrong last step"
  | "slow work lost"
  | "other caller failed"
  | "transaction left in the pool"
  | "frozen with a transaction or lock"
  | "crash"
  | "no end";

export interface Result {
  readonly violations: ReadonlyMap<Violation, string>;
  /** On a busy machine, a timeout may end the call before it gets to a fault's statement. */
  readonly isReached: boolean;
  readonly seen: readonly (readonly Seen[])[];
}

/** The slowest cases wait 10 s for a recovery, and as long for the server to end a transaction. */
const CASE_MS = 90_000;
const ITEM = "order";

export class Bench {
  readonly #shop: Shop;
  readonly #queue: Queue<string>;
  readonly #wire: Wire;
  readonly #application: Application = startApplication();
  #step = "";
  #isClosed = false;

  static async open(shop: Shop): Promise<Bench> {
    await shop.admin.query(driver.tables);
    const queue = shop.cairn.queue<string>(`${shop.name}-sent`);
    await queue.declare();
    return new Bench(shop, queue, await startWire(shop.settings.port));
  }

  private constructor(shop: Shop, queue: Queue<string>, wire: Wire) {
    this.#shop = shop;
    this.#queue = queue;
    this.#wire = wire;
  }

  /** A case that doesn't end may leave anything behind, so it closes the bench. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  close(): void {
    this.#isClosed = true;
    this.#application.kill();
    this.#wire.close();
  }

  async run(one: Case): Promise<Result> {
    const violations = new Map<Violation, string>();
    const faults = new Faults(one, this.#shop, this.#application);
    const timer = new AbortController();
    const failure = await Promise.race([
      this.#run(one, faults, violations),
      this.#application.crashed.then((output) => ["crash", output] as const),
      sleep(CASE_MS, undefined, timer).then(() => ["no end", this.#step] as const),
    ]).finally(() => timer.abort());
    if (failure) {
      violations.set(failure[0], failure[1]);
      await faults.end();
      this.close();
    }
    return { violations, isReached: faults.areInjected, seen: faults.seen };
  }

  async #run(one: Case, faults: Faults, violations: Map<Violation, string>): Promise<undefined> {
    const [shop, queue, wire, application] = [this.#shop, this.#queue, this.#wire, this.#application];
    const flow = flows[one.flow];
    const messages = async (): Promise<string[]> =>
      isPostgres || flow.outbox
        ? shop.bodiesOn(queue.name)
        : (await Array.fromAsync(queue.timers())).map(({ message }) => String(message.body));

    this.#step = "the start";
    wire.isPooler = flow.isFunction === true;
    wire.onStatement = () => {};
    const settings = { ...shop.settings, port: wire.port };
    await application.ask("open", one, { url: shop.url, settings, schema: shop.name, queue: queue.name });
    const event = await this.#arrange(flow, queue.name);

    this.#step = "the call";
    wire.onStatement = (text, link) => {
      // The server's last answer is outdated if the client has sent more since.
      if (/^(begin|start transaction)/i.test(text) && link.isAtRest && link.isInTransaction)
        violations.set("transaction left in the pool", `its last statement was: ${link.lastStatement}`);
      faults.onStatement(text, link);
    };
    const report = await application.ask("call", ITEM, event);
    if (flow.isFunction) await application.untilFrozen();
    await faults.end();
    if (flow.call === "flush" && report.outcome === "committed" && !(await messages()).includes(ITEM))
      violations.set("wrong report", "flush() has succeeded before the message was in its queue");
    const { trace = [] } = report;
    if (!isInOrder(trace)) violations.set("wrong last step", trace.join());
    // With this timeout, each fault is an outage. So the job must repeat its last step until it gets to the prepare.
    if (flow.isLong && (one.timeout ?? "databaseTimeoutMs") === "databaseTimeoutMs" && !trace.includes("prepare"))
      violations.set("slow work lost", trace.join());
    if (flow.isFunction) {
      this.#step = "the check of the frozen function";
      faults.endLateCancels();
      const held = await this.#heldWhileFrozen(faults);
      if (held !== undefined) violations.set("frozen with a transaction or lock", held);
      application.thaw();
    }
    await this.#release(event);

    this.#step = "the other callers";
    const others = await application.ask("others");
    for (const error of others.errors) violations.set("other caller failed", error);
    faults.endLateCancels();
    this.#step = "stop()";
    await application.ask("stop");
    await this.#catchUp();
    // Nothing is frozen, so the client may still be on its way to end something.
    for (let held = await this.#held(faults); held !== undefined; held = await this.#held(faults)) {
      this.#step = `the wait for the end of ${held}`;
      await this.#pause();
    }

    const mustCommit = flow.call !== "transaction" && flow.call !== "within";
    const reports: Report[] = [mustCommit ? { ...report, outcome: "committed" } : report, ...others.reports];
    if (flow.nests) reports.push({ item: UNDONE, outcome: "rolled back" });
    for (const [kind, detail] of judge(reports, (await shop.items()) as string[], await messages()))
      violations.set(kind, detail);

    this.#step = "the end";
    await application.ask("end");
    wire.cut();
    await Promise.all([queue.purge(), shop.admin.query("delete from orders")]);
    if (!isPostgres) for (const { key } of await Array.fromAsync(queue.timers())) await queue.cancelTimer(key);
    return undefined;
  }

  /** Gives the call its work. Returns the event for a pushed function. */
  async #arrange({ call }: Flow, queue: string) {
    const shop = this.#shop;
    if (call === "consume" || call === "handler") await shop.queue.send(ITEM);
    if (call === "flush") {
      await shop.admin.query(insert, [ITEM]);
      await shop.admin.query(insertInOutbox, [queue, JSON.stringify(ITEM), null]);
    }
    return call === "handler" ? eventOf(shop) : { Records: [] };
  }

  /** Repeats deliveries and recoveries until no message waits, and no branch is in doubt. */
  async #catchUp(): Promise<void> {
    const shop = this.#shop;
    const [id] = await shop.column("select id from cairn_databases");
    for (let error: string | undefined, round = 0; ; round++) {
      const outbox = await shop.column("select id from cairn_outbox");
      const { branches } = await shop.call("GET", `/dtx?xidPrefix=${xidPrefixOf(String(id))}`);
      const { available, leased, held } = await shop.queue.stats();
      const left = { outbox: outbox.length, branches: branches.length, available, leased, held };
      if (Object.values(left).every((count) => count === 0)) return;
      this.#step = `catching up with ${JSON.stringify(left)}, after ${error ?? "no error"}`;
      if (round > 0) await this.#pause(Math.min(20 * round, 500));
      const event = await eventOf(shop);
      error = await this.#application.ask("catchUp", event);
      await this.#release(event);
    }
  }

  /** As the dispatcher does after a failure. It can't bring back a message that a branch has accepted. */
  async #release({ Records }: Event): Promise<void> {
    const deliveryIds = Records.map(({ receiptHandle }) => receiptHandle);
    if (deliveryIds.length > 0) await this.#shop.call("POST", "/deliveries/release", { deliveryIds });
  }

  /**
   * A frozen process does nothing more. So once the server has worked off what it has sent, an open transaction stays open. The
   * server's own timeouts would end some of them later, so this doesn't wait for that.
   */
  async #heldWhileFrozen(faults: Faults): Promise<string | undefined> {
    for (const wire = this.#wire; ; await this.#pause()) {
      const before = wire.events;
      // The wire reads what the process has written, at the latest during this round trip.
      const held = await this.#held(faults);
      if (wire.events !== before || ![...wire.links].every(({ isAtRest }) => isAtRest)) continue;
      if (held === undefined) return undefined;
      const open = [...wire.links].filter(({ isInTransaction }) => isInTransaction);
      if (open.length > 0) return `a transaction is open after: ${open.map(({ lastStatement }) => lastStatement)}`;
      // The server is still cleaning up after a connection that it has closed.
      this.#step = `the wait for the end of ${held}`;
    }
  }

  /** What the server shows of the application's transactions and locks. */
  async #held(faults: Faults): Promise<string | undefined> {
    const { name, column } = this.#shop;
    const locks = new Set(faults.seen.flat().flatMap(({ text }) => /get_lock\(('[^']+')/.exec(text)?.[1] ?? []));
    const [held] = await column(
      byDialect({
        postgres: `select query from pg_stat_activity where application_name = '${name}'
                   and (state <> 'idle' or pid in (select pid from pg_locks where locktype = 'advisory'))`,
        // InnoDB's table of transactions is a copy that frequent readers keep from being refreshed.
        mysql: `select coalesce(info, 'a lock') from information_schema.processlist where user = '${name.slice(0, 32)}'
                and (command <> 'Sleep' or id in (${["0", ...[...locks].map((lock) => `is_used_lock(${lock})`)]}))`,
      }),
    );
    return (held as string | undefined) ?? [...this.#wire.links].find((link) => link.isInTransaction)?.lastStatement;
  }

  async #pause(ms = 10): Promise<void> {
    await sleep(ms);
    if (this.#isClosed) throw new Error("the bench is closed");
  }
}

function* judge(
  reports: readonly Report[],
  rows: readonly string[],
  messages: readonly string[],
): Generator<[Violation, string]> {
  for (const { item, outcome, error } of reports) {
    const [inRows = 0, inMessages = 0] = [rows, messages].map((all) => all.filter((one) => one === item).length);
    const detail = `"${item}" has ${inRows} rows and ${inMessages} messages, and should be ${outcome} (${error ?? "no error"})`;
    if (inRows > 1) yield ["committed twice", detail];
    else if (inRows > inMessages) yield ["row without message", detail];
    else if (inRows < inMessages) yield [inRows === 0 ? "message without row" : "sent twice", detail];
    else if (outcome === (inRows === 1 ? "rolled back" : "committed")) yield ["wrong report", detail];
  }
}

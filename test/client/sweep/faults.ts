/** Watches the statements of one call on the wire, and injects the faults of its case. */
import { hash } from "node:crypto";
import type { Shop } from "../support/shop.ts";
import { byDialect, driver } from "../support/sql/database.ts";
import type { Application } from "./application-process.ts";
import { type Case, type FaultKind, type Statement, timeouts } from "./cases.ts";
import { CANCEL, CONNECT } from "./protocol.ts";
import type { Link } from "./wire.ts";

export interface Seen extends Statement {
  readonly text: string;
  /** A table of the statement that its transaction has not used so far. Another transaction can lock it. */
  readonly freeTable: string | undefined;
}

const TABLES = /\b(orders|cairn_(outbox_lock|outbox|transactions|databases))\b/g;

export class Faults {
  /** The statements of the call: before the first fault, after it, and after the second. */
  readonly seen: Seen[][] = [[]];
  readonly #case: Case;
  readonly #shop: Shop;
  readonly #application: Application;
  readonly #usedTables = new Map<Link, Set<string>>();
  readonly #stalls: (() => unknown)[] = [];
  readonly #lateCancels: (() => unknown)[] = [];
  #isOver = false;

  constructor(one: Case, shop: Shop, application: Application) {
    this.#case = one;
    this.#shop = shop;
    this.#application = application;
  }

  get areInjected(): boolean {
    return this.seen.length > this.#case.faults.length;
  }

  onStatement(text: string, link: Link): void {
    if (text.includes(" as other")) this.endLateCancels();
    if (this.#isOver) return;
    const seen = this.seen.at(-1) as Seen[];
    const label = labelOf(text);
    const count = seen.filter((one) => one.label === label).length + 1;
    const used = (link.isInTransaction && this.#usedTables.get(link)) || new Set<string>();
    const tables = text.match(TABLES) ?? [];
    const freeTable = tables.find((table) => !used.has(table));
    this.#usedTables.set(link, new Set([...used, ...tables]));
    seen.push({ label, count, text, freeTable });
    const fault = this.#case.faults[this.seen.length - 1];
    if (fault?.label !== label || fault.count !== count) return;
    this.seen.push([]);
    this.#inject(fault.kind, link, text, freeTable);
  }

  /** The call has returned. */
  async end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#stalls.map((end) => end()));
  }

  /** A stalled cancel request arrives at the worst time: when another caller's statement runs. */
  endLateCancels(): void {
    for (const end of this.#lateCancels) end();
  }

  #inject(kind: FaultKind, link: Link, text: string, table: string | undefined): void {
    void this.#application.ask("noteFault");
    if (kind === "reset before the server") link.reset();
    else if (kind === "reset after the server") link.resetAtAnswer();
    else this.#stall(kind, link, text, table);
  }

  #stall(kind: FaultKind, link: Link, text: string, table: string | undefined): void {
    const endStall = link.stall(kind === "stalled answer" ? "answer" : "request");
    const { ms } = timeouts[this.#case.timeout ?? "signal"];
    const wait = () => this.#application.ask("wait", kind.startsWith("briefly") ? [ms, ms / 2] : [ms, ms, ms / 2]);
    if (kind === "lock") {
      const locking = lock(this.#shop, table).finally(endStall);
      const unlock = async () => (await locking)();
      this.#stalls.push(unlock);
      void locking.then(wait).then(unlock);
    } else {
      (text === CANCEL ? this.#lateCancels : this.#stalls).push(endStall);
      void wait().then(endStall);
    }
  }
}

/** Returns a function that unlocks the table. If a concurrent transaction of the client uses it, nothing is locked. */
async function lock({ admin }: Shop, table: string | undefined): Promise<() => Promise<unknown>> {
  const connection = await admin[driver.connect]();
  const [take, free] = byDialect({
    postgres: [`begin; lock table ${table} nowait`, "rollback"],
    mysql: [
      `set session lock_wait_timeout = 1; lock tables ${table} write`,
      "set session lock_wait_timeout = default; unlock tables",
    ],
  });
  await connection.query(take).catch(() => {});
  let unlocking: Promise<unknown> | undefined;
  return () => {
    unlocking ??= connection.query(free).then(() => connection.release());
    return unlocking;
  };
}

/** It has only characters that need no care in a shell's quotes. A hash stands for the rest of a long text. */
function labelOf(text: string): string {
  if (text === CONNECT || text === CANCEL) return text;
  const plain = text
    .toLowerCase()
    .replaceAll(/["`]?t[0-9a-f]{32}["`]?\./g, "")
    .replaceAll(/'[^']*'|\b(0x)?[0-9a-f]{12,}\b|\d+/g, "")
    .replaceAll(/[^a-z_]+/g, " ")
    .trim();
  return plain.length <= 44 ? plain : `${plain.slice(0, 40).trim()} ${hash("sha1", plain).slice(0, 3)}`;
}

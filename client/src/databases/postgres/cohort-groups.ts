/**
 * The jobs of a cohort go into their transaction's branch, and all other jobs of a group are rows of the outbox. To keep one order, a
 * transaction that sends a cohort's job with a group acts as a hand-over, once it has taken all its own locks:
 *
 * 1. It takes the outbox's lock, and commits the branch of the last hand-over.
 * 2. It puts the waiting rows of its groups into its branch, ahead of its own jobs.
 * 3. With its commit record, it deletes those rows, and notes its branch as the last hand-over, which the next one commits first.
 *
 * All of this runs on the transaction's own connection, which may be the pool's only one. It asks for the lock again and again, because
 * hand-overs don't queue for it, and would never get past a queue. At repeatable read, it sees only the rows of its snapshot, and a
 * hand-over since that snapshot is a serialization failure.
 */
import type { StoreStatus } from "../../api.ts";
import { type Addressed, groupsIn, type Work } from "../../coordinator/branch.ts";
import type { Branch, Coordinator } from "../../coordinator/coordinator.ts";
import type { Identity } from "../../coordinator/identity.ts";
import { CairnError, isUnavailable, messageOf } from "../../errors.ts";
import type { LastHandOver } from "../../outbox/port.ts";
import { EXPIRED, groupIn, messageIn } from "../../outbox/rows.ts";
import { MESSAGES_PER_CALL } from "../../sending/limits.ts";
import { endsWithin, pause } from "../../waiting.ts";
import type { SqlPlan } from "../sql/participant.ts";
import type { Alongside, PostgresRecords } from "./commit-records.ts";
import { IDLE_TIMEOUT } from "./errors.ts";
import { ON_PRIMARY } from "./marks.ts";
import { HAS_ESCAPE, HOLDS_GROUP, hexListOf, isIn } from "./outbox-groups.ts";
import { lastIn, type OutboxTable, type ReadRow } from "./outbox-table.ts";
import { HAS_ID } from "./sending.ts";
import { type Setting, setLocal } from "./settings.ts";
import { HAS_STANDBY, type Open, type Sql } from "./sql.ts";
import type { Tables } from "./tables.ts";

/** A transaction waits for its turn as long as it would for Cairn, but at least so long. */
const LEAST_WAIT_MS = 5_000;
const PAUSE_MS = { least: 10, most: 250 };

/** An ORM may run several transactions as savepoints of an outer one. The later ones then find a last hand-over that is not committed. */
const HAS_LOCK: Setting = { name: "cairn.outbox_lock", value: "'on'" };
/** A process that freezes must not stop all hand-overs. The time outlasts a prepare. */
const LIMITED_IDLING: Setting = {
  name: IDLE_TIMEOUT,
  value: "'60s'",
  when: `current_setting('${IDLE_TIMEOUT}') = '0'`,
};

/** An SQL condition for a row, with the groups in $1. A row with an escape may be in any group. */
const IS_IN_GROUP = `case when not ${HOLDS_GROUP} then false when ${HAS_ESCAPE} then true
                          else ${isIn("coalesce(options ->> 'group', options ->> 'key')", "$1")} end`;

export interface CohortGroupsParts<Tx> {
  readonly sql: Sql<Tx>;
  readonly tables: Tables;
  readonly identity: Identity;
  readonly coordinator: Coordinator;
  readonly records: PostgresRecords<Tx>;
  readonly outbox: OutboxTable<Tx>;
}

/** The groups that these jobs of cohorts name. A key is its cohort's own, so no row shares it. */
export const groupsNamedIn = (sent: readonly Addressed[]): ReadonlySet<string> =>
  new Set(sent.flatMap(({ message }) => message.group ?? []));

/** The turn of one attempt of a transaction. */
export class CohortGroups<Tx> {
  readonly #parts: CohortGroupsParts<Tx>;
  readonly #open: Open<Tx>;
  readonly #plan: SqlPlan;
  readonly #groups: ReadonlySet<string>;
  readonly #startMs = performance.now();
  #removal: Alongside | undefined;
  /** The role that the application has set, quoted. It needs no right to the outbox, so the pool's role takes its place for a while. */
  #ownRole: unknown;

  constructor(parts: CohortGroupsParts<Tx>, open: Open<Tx>, plan: SqlPlan, groups: ReadonlySet<string>) {
    this.#parts = parts;
    this.#open = open;
    this.#plan = plan;
    this.#groups = groups;
  }

  /** Takes the outbox's lock. Returns the earlier jobs, which the branch must send before these. */
  async takeTurn(sent: readonly Addressed[]): Promise<readonly Addressed[]> {
    const { sql, tables, outbox } = this.#parts;
    const { query } = this.#open;
    const [state] = await query(
      `select case when pg_has_role(session_user, to_regrole($1::text), 'member') then nullif(quote_ident(current_user), $1::text) end as role,
              current_setting('${HAS_LOCK.name}', true) = ${HAS_LOCK.value} as nested from ${ON_PRIMARY}`,
      [sql.role],
    );
    this.#ownRole = state?.role;
    if (this.#ownRole) await query(`set local role ${sql.role}`);
    const owner = await this.#findOwner();
    // The rows are meant for the queues of another store.
    if (owner === "another store") return [];
    // A row that is committed after this look belongs to a concurrent transaction, so it may come first or last.
    const ids = await this.#repeat("too many rows of its group wait in the outbox", () => this.#findAhead(sent));
    if (owner.isNew)
      await query(`insert into ${tables.outboxLock} (store_id) values ($1::text) on conflict do nothing`, [
        owner.storeId,
      ]);
    const last = await this.#repeat("others have kept the outbox's lock", () => this.#lock());
    await query(setLocal(sql.database.isEmbedded ? [HAS_LOCK] : [HAS_LOCK, LIMITED_IDLING], sql.mayDo));
    if (state?.nested !== true) await this.#commit(last);
    const rows = ids.length > 0 ? await outbox.rowsWhere(query, HAS_ID, [ids.join()]) : [];
    const ahead = rows.flatMap((row) => this.#jobIn(row) ?? []);
    this.#removal = outbox.removal(ahead.map(({ id }) => id));
    return ahead;
  }

  async prepareAndRecord(branch: Branch, gtrid: string, work: Work): Promise<void> {
    await this.#parts.records.prepareAndRecord(this.#open, branch, gtrid, work, this.#removal);
    if (this.#ownRole) await this.#open.query(`set local role ${this.#ownRole}`);
  }

  /** The store that the outbox belongs to. `isNew`: it has had none, and so has no lock row. */
  async #findOwner(): Promise<{ readonly storeId: string; readonly isNew: boolean } | "another store"> {
    const { tables, identity, coordinator } = this.#parts;
    const [lock] = await this.#open.query(`select store_id as store from ${tables.outboxLock}, ${ON_PRIMARY}`);
    if (lock?.store === identity.storeId) return { storeId: identity.storeId, isNew: false };
    // The store may have been replaced since this process has last asked.
    const { signal, repeatForMs } = this.#plan;
    const { storeId } = await coordinator.connection.call<StoreStatus>("GET", "/store/status", { signal, repeatForMs });
    return lock === undefined || lock.store === storeId ? { storeId, isNew: lock === undefined } : "another store";
  }

  /** Returns the ids of the rows that these jobs must follow. Undefined if they exceed one call. An exchange may lead to any queue. */
  async #findAhead(sent: readonly Addressed[]): Promise<readonly string[] | undefined> {
    const { tables, outbox } = this.#parts;
    const targets = sent.filter((one) => isInGroups(one, this.#groups)).map(({ target }) => target);
    const queues = targets.flatMap((target) => ("queue" in target ? target.queue : []));
    const hasPublish = `${queues.length < targets.length} or exists (select from ${tables.outbox} where queue is null and ${IS_IN_GROUP})`;
    const choice = `(${isIn("queue", "$2")} or ${hasPublish}) and ${IS_IN_GROUP} order by id limit (select ${MESSAGES_PER_CALL})`;
    const rows = await outbox.rowsWhere(this.#open.query, choice, [hexListOf([...this.#groups]), hexListOf(queues)]);
    const ids = rows.flatMap((row) => this.#jobIn(row)?.id ?? []);
    const found = Number(rows[0]?.found ?? 0);
    if (found < MESSAGES_PER_CALL && found === rows.length) return ids;
    await this.#plan.relay.wake();
    return undefined;
  }

  /** Undefined if the row holds none of the groups back. Throws if it does, and can't be sent. */
  #jobIn(row: ReadRow): (Addressed & { readonly id: string }) | undefined {
    let why = "is set aside";
    try {
      const job = messageIn(row);
      if (!row.aside) return isInGroups(job, this.#groups) ? { ...job, id: row.id } : undefined;
    } catch (error) {
      if (!row.aside && messageOf(error) === EXPIRED) return undefined;
      if (!row.aside) why = `can't be sent (${messageOf(error)})`;
    }
    if (!this.#groups.has(groupIn(row.options) ?? "")) return undefined;
    throw mustWait(`row ${row.id} of the outbox has the same group, and ${why}`, "after resolveSetAside()");
  }

  async #lock(): Promise<LastHandOver | undefined> {
    const columns = `last_gtrid as last, ${HAS_STANDBY} as standby`;
    const [row] = await this.#open.query(
      `select ${columns} from ${this.#parts.tables.outboxLock} for update skip locked`,
    );
    return row && lastIn(row);
  }

  /** The commit may need another connection, so this never just waits for it. */
  async #commit(last: LastHandOver): Promise<void> {
    let committing: Promise<void> | undefined;
    await this.#repeat("Cairn has not confirmed the last hand-over", async () => {
      committing ??= this.#plan.relay.commit(last);
      const hasEnded = await endsWithin(PAUSE_MS.most, committing).catch((error) => {
        if (!isUnavailable(error)) throw error;
        committing = undefined;
      });
      return hasEnded || undefined;
    });
  }

  /** Repeats a step until it has a result. `obstacle` is the reason if the time runs out. */
  async #repeat<R>(obstacle: string, step: () => Promise<R | undefined>): Promise<R> {
    const { coordinator, records } = this.#parts;
    const { signal, repeatForMs = coordinator.connection.retryForMs } = this.#plan;
    for (;;) {
      const result = await step();
      if (result !== undefined) return result;
      const waitedMs = performance.now() - this.#startMs;
      if (waitedMs >= Math.max(repeatForMs, LEAST_WAIT_MS)) throw mustWait(obstacle, "later");
      await pause(PAUSE_MS.least + Math.random() * Math.min(waitedMs, PAUSE_MS.most), signal);
      signal?.throwIfAborted();
      await records.helpHolders(this.#open.query);
    }
  }
}

export const isInGroups = (one: Addressed, groups: ReadonlySet<string>): boolean =>
  groupsIn([one]).some((group) => groups.has(group));

const mustWait = (obstacle: string, when: string): CairnError =>
  new CairnError({
    code: "unavailable",
    retryable: true,
    detail: `nothing was committed: a cohort's job must keep the order of its group, but ${obstacle}. Run the transaction again ${when}`,
  });

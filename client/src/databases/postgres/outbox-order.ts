/**
 * A transaction in two phases sends straight to Cairn, so it could overtake rows of the outbox that were committed before it. If it
 * sends to a group or a key, it therefore looks at the outbox once its function has taken all its locks:
 *
 * | it finds                                    | its messages                                                |
 * | ------------------------------------------- | ----------------------------------------------------------- |
 * | no outbox, or one that has never had a row  | stay in its branch                                          |
 * | no row of its groups and keys               | stay in its branch, which commits after the last hand-over  |
 * | such a row, or it can't rule one out        | become rows of the outbox, behind the others                |
 *
 * The jobs of a cohort always stay in the branch, because their final job can't wait for rows. Their keys are the cohort's own.
 *
 * All of this runs on the transaction's own connection, because the pool's others may be waiting for its locks.
 */
import { groupRefused } from "../../cohorts/handles.ts";
import { type Addressed, groupsIn, type Work } from "../../coordinator/branch.ts";
import type { Coordinator, RunOptions } from "../../coordinator/coordinator.ts";
import type { Identity } from "../../coordinator/identity.ts";
import { CairnError } from "../../errors.ts";
import { columnsOf } from "../../outbox/rows.ts";
import { endsWithin, pause, unlessAborted } from "../../waiting.ts";
import { warnOnce } from "../../warn.ts";
import { insertInPages, type Sending } from "../sql/held-rows.ts";
import type { PostgresRecords } from "./commit-records.ts";
import { withGrants } from "./errors.ts";
import { ON_PRIMARY, type Query } from "./marks.ts";
import { HAS_ESCAPE, HOLDS_GROUP, hexListOf, isIn } from "./outbox-groups.ts";
import { IS_OVERDUE, warnOfUnserved } from "./serving.ts";
import type { Tables } from "./tables.ts";

/** A transaction that may use the outbox does that, rather than read more rows while it holds its locks. */
const MOST_ROWS = 10_000;
/** How long a transaction waits for the earlier branches of its groups. Cairn has just answered it, so this is no wait for an outage. */
const EARLIER_MS = 10_000;
const LOOK_EVERY_MS = 50;

interface Parts<Tx> {
  readonly tables: Tables;
  readonly records: PostgresRecords<Tx>;
  readonly identity: Identity;
  readonly coordinator: Coordinator;
  /** The role that the pool's connections begin with, quoted. */
  readonly poolRole: string;
  /** This process hands the outbox over. Otherwise, perhaps none does, so only a row that is really there is a reason to use it. */
  readonly isServed: boolean;
}

/** What a transaction can do with the outbox. */
interface Access {
  readonly mayRead: boolean;
  readonly mayInsert: boolean;
  readonly hasRowSecurity: boolean;
  /** Its isolation level hides the rows that were committed while it waited for a lock. */
  readonly hasOldSnapshot: boolean;
  /** The role that it has set, quoted, if it can return to the pool's. */
  readonly ownRole: string | undefined;
}

export class OutboxOrder<Tx> {
  readonly #parts: Parts<Tx>;

  constructor(parts: Parts<Tx>) {
    this.#parts = parts;
  }

  /** Returns the work that remains for the transaction's branch. Without a group or a key, it runs no statement. */
  async keep(query: Query, sending: Sending, work: Work, options: RunOptions): Promise<Work> {
    if (groupsIn(work.sent.filter(mayFollowRows)).length === 0) return work;
    const place = (access: Access | undefined): Promise<Work> | Work =>
      access === undefined ? work : this.#place(query, access, sending, work, options);
    const access = await this.#accessOf(query);
    if (access?.ownRole === undefined || (access.mayRead && access.mayInsert && !access.hasRowSecurity))
      return place(access);
    // A role that the application sets for one transaction needs no right to the outbox. A failure rolls this change back, too.
    await query(`set local role ${this.#parts.poolRole}`);
    const remaining = await place(await this.#accessOf(query));
    await query(`set local role ${access.ownRole}`);
    return remaining;
  }

  async #place(query: Query, access: Access, sending: Sending, work: Work, options: RunOptions): Promise<Work> {
    const { coordinator, identity } = this.#parts;
    const sent = work.sent.filter(mayFollowRows);
    const ahead = await this.#findAhead(query, access, sent);
    if (ahead !== "rows") return { ...work, follows: ahead.handOver };
    if (sent.some(isInCohort)) {
      const wayOut = "leave out the group, or run the transaction at read committed, after the outbox was handed over";
      throw groupRefused("while rows of the outbox may be ahead of its transaction", wayOut);
    }
    // The caller relies on a missing or full queue to fail its transaction.
    await coordinator.tryOut(identity.newGtrid(), sent, options);
    await this.#waitForBranches(query, groupsIn(sent), options.signal);
    for (const name of namesIn(sent)) sending.keys.push(name);
    const rows = sent.map(({ target, message }) => ({ columns: columnsOf(target, message), sentAtMs: undefined }));
    await insertInPages(sending, rows);
    return { ...work, sent: work.sent.filter(isInCohort) };
  }

  /**
   * Undefined if the outbox is missing, or has never had a row. This names no table, because a refusal would fail the transaction.
   * An index gets its second page with its first row, and keeps it. That shows to each role, and at each isolation level.
   */
  async #accessOf(query: Query): Promise<Access | undefined> {
    const { tables, poolRole } = this.#parts;
    const [row] = await query(
      `select has_table_privilege(outbox, 'select') and has_table_privilege(outbox_lock, 'select') as reads,
              has_table_privilege(outbox, 'insert') as inserts,
              row_security_active(outbox) or row_security_active(outbox_lock) as secured,
              current_setting('transaction_isolation') in ('repeatable read', 'serializable') as isolated,
              case when pg_has_role(session_user, to_regrole($3::text), 'member')
                   then nullif(quote_ident(current_user), $3::text) end as role
       from to_regclass($1::text) as outbox, to_regclass($2::text) as outbox_lock, ${ON_PRIMARY}
       where pg_indexes_size(outbox) <> current_setting('block_size')::int`,
      [tables.outbox, tables.outboxLock, poolRole],
    ).catch(withGrants(tables.schema, `select, insert on ${tables.transactions}`));
    if (row === undefined) return undefined;
    return {
      mayRead: row.reads === true,
      mayInsert: row.inserts === true,
      hasRowSecurity: row.secured === true,
      hasOldSnapshot: row.isolated === true,
      ownRole: typeof row.role === "string" ? row.role : undefined,
    };
  }

  /** A hand-over deletes its rows and notes its branch in one commit. So one statement sees either the rows, or that note. */
  async #findAhead(
    query: Query,
    access: Access,
    sent: readonly Addressed[],
  ): Promise<"rows" | { readonly handOver?: string }> {
    const { tables, identity, isServed } = this.#parts;
    const { outbox, outboxLock } = tables;
    const mayAssumeRows = isServed && access.mayInsert;
    if (!access.mayRead || (access.hasRowSecurity && !mayAssumeRows)) warnOfHiddenRows(tables);
    if (!access.mayRead) return {};
    // A read that proves nothing would only make serializable transactions conflict.
    const worthReading = access.hasOldSnapshot || access.hasRowSecurity ? 0 : MOST_ROWS;
    const most = mayAssumeRows ? worthReading : Number.MAX_SAFE_INTEGER;
    const queues = sent.flatMap(({ target }) => ("queue" in target ? target.queue : []));
    const [row] = await query(
      `select count(*) = ${most} as unread, bool_or(set_aside is null and ${IS_OVERDUE}) filter (where ${isAhead(queues.length < sent.length)}) as overdue,
              (select store_id from ${outboxLock}) as store, (select last_gtrid from ${outboxLock}) as last
       from (select queue, options, created_at, set_aside from ${outbox} order by id limit (select ${most})) as oldest, ${ON_PRIMARY}`,
      [hexListOf(queues), hexListOf(namesIn(sent))],
    );
    // The rows are meant for the queues of another store.
    if (typeof row?.store === "string" && row.store !== identity.storeId) return {};
    if (row?.overdue === true && !isServed) warnOfUnserved(tables);
    const hasFoundRows = typeof row?.overdue === "boolean";
    if (hasFoundRows || row?.unread === true) return "rows";
    return typeof row?.last === "string" ? { handOver: row.last } : {};
  }

  /** Any process may hand the new rows over, and only this one knows of the branches that they must follow. */
  async #waitForBranches(query: Query, groups: readonly string[], signal: AbortSignal | undefined): Promise<void> {
    const { coordinator, records } = this.#parts;
    const earlier = coordinator.endings.unfinishedIn(groups);
    let cause: unknown;
    for (const untilMs = performance.now() + EARLIER_MS; performance.now() < untilMs;) {
      try {
        if (await endsWithin(LOOK_EVERY_MS, unlessAborted(signal, coordinator.endings.finishAll(earlier)))) return;
      } catch (error) {
        cause = error;
        await pause(LOOK_EVERY_MS, signal);
      }
      signal?.throwIfAborted();
      await records.helpHolders(query);
    }
    const detail =
      "nothing was committed: Cairn has not confirmed an earlier transaction with the same group or key, which this one would overtake. Run it again later";
    throw new CairnError({ code: "unavailable", retryable: true, detail }, { cause });
  }
}

const isInCohort = ({ message }: Addressed): boolean => message.cohort !== undefined;

const mayFollowRows = (one: Addressed): boolean => !isInCohort(one) || Boolean(one.message.group);

/**
 * An SQL condition for a row, with the queues in $1, and the groups and keys in $2. An exchange may lead to any queue. A row with an
 * escape counts as being in any group.
 */
const isAhead = (publishes: boolean): string =>
  `case when not ${HOLDS_GROUP} or not (${publishes} or queue is null or ${isIn("queue", "$1")}) then false
        when ${HAS_ESCAPE} then true
        else ${isIn("options ->> 'group'", "$2")} or (set_aside is null and ${isIn("options ->> 'key'", "$2")}) end`;

const namesIn = (sent: readonly Addressed[]): readonly string[] =>
  sent.flatMap(({ message }) => [message.group ?? [], message.key ?? []].flat());

const warnOfHiddenRows = ({ outbox, outboxLock }: Tables): void =>
  warnOnce(
    "CAIRN_HIDDEN_OUTBOX",
    `This role may not see all rows of ${outbox}, so its jobs can overtake those of their group or key that wait there: ` +
      `grant it select and insert on that table and select on ${outboxLock}, without row-level security`,
  );

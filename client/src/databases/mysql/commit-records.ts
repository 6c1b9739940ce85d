import { TransactionAbortedError } from "../../coordinator/aborted.ts";
import { newGtrid, type Work } from "../../coordinator/branch.ts";
import type { Branch, CommitRecords } from "../../coordinator/coordinator.ts";
import type { Decision } from "../../coordinator/endings.ts";
import { type Columns, columnsOf, withMarks } from "../../coordinator/redo-log.ts";
import { CLEAN_MS, KEPT_HOURS, refuseIfTooLong } from "../sql/retention.ts";
import { DUPLICATE_KEY, hasNumber, wasRefused } from "./errors.ts";
import type { Query } from "./pool.ts";
import { IMPATIENT, type Sql } from "./sql.ts";
import type { Names } from "./tables.ts";
import { deleteByKeys, literal } from "./text.ts";

/** Records that one transaction of the cleaning looks at. */
const PAGE_RECORDS = 2_000;

const ROLL_BACK = new Error("the probe has written its row");

/** The records that say which transactions MySQL has committed. */
export class MysqlRecords implements CommitRecords {
  readonly wasRefused = wasRefused;
  readonly keepsLog = true;
  readonly table: string;
  readonly #databases: string;
  readonly #sql: Sql;
  /** An SQL condition for the records that an unfinished cleaning has not seen. */
  #unseen: string | undefined;

  constructor(sql: Sql, { transactions, databases }: Names) {
    this.#sql = sql;
    this.table = transactions;
    this.#databases = databases;
  }

  /** Returns the last step of a transaction: when the record commits, so does everything else. */
  async prepare(
    branch: Branch,
    gtrid: string,
    plain: Work,
    begunAtMs: number,
  ): Promise<(query: Query) => Promise<void>> {
    const work = withMarks(plain);
    const log = columnsOf(work, (await branch.prepare(gtrid, work)).routes);
    return async (query) => {
      if (!(await this.#insert(query, gtrid, "committed", log))) throw new TransactionAbortedError(gtrid);
      refuseIfTooLong(begunAtMs);
      branch.mayCommit();
    };
  }

  /** Waits for a transaction that is about to commit, and rejects after 2 s. */
  async decide(gtrid: string): Promise<Decision> {
    if (await this.#sql.own((query) => this.#insert(query, gtrid, "aborted"), IMPATIENT)) return "rollback";
    const decision = await this.read(gtrid);
    if (decision === undefined) throw new Error(`transaction ${gtrid} has no visible record yet: recovery looks again`);
    return decision;
  }

  /** Undefined if there is no committed record. */
  async read(gtrid: string): Promise<Decision | undefined> {
    const { rows } = await this.#sql.read(`select outcome from ${this.table} where gtrid = ${literal(gtrid)}`);
    return rows[0] && (rows[0].outcome === "committed" ? "commit" : "rollback");
  }

  addFinished(gtrid: string, jobs: string): Promise<unknown> {
    return this.#sql.own((query) => this.#insert(query, gtrid, "finished", { jobs, sent: null }));
  }

  mayBeCommitted(gtrid: string): Promise<boolean> {
    return this.read(gtrid).then(
      (decision) => decision === "commit",
      () => true,
    );
  }

  /** Resolves if the database takes a record. One that is read-only or full still answers other statements. */
  async probe(): Promise<void> {
    const probing = this.#sql.own(async (query) => {
      await this.#insert(query, newGtrid(), "aborted");
      throw ROLL_BACK;
    });
    await probing.catch((error) => error === ROLL_BACK || Promise.reject(error));
  }

  /**
   * Deletes old records for a while, and returns whether it has finished. Branches that are still `prepared` need their records,
   * however old. Those of other Cairn services may be prepared, too.
   */
  async deleteOld(id: string, prepared: readonly string[], isStopped: () => boolean): Promise<boolean> {
    const untilMs = Date.now() + CLEAN_MS;
    const needed = new Set(prepared);
    do this.#unseen = await this.#sql.own((query) => this.#deletePage(query, id, needed));
    while (this.#unseen !== undefined && Date.now() < untilMs && !isStopped());
    return this.#unseen === undefined;
  }

  async #deletePage(query: Query, id: string, needed: ReadonlySet<string>): Promise<string | undefined> {
    const { rows } = await query(
      `select gtrid, outcome, decided_at,
              exists (select 1 from ${this.#databases} where id <> ${literal(id)} and id = left(gtrid, length(id))) as others
       from ${this.table} where decided_at < utc_timestamp(6) - interval ${KEPT_HOURS} hour and ${this.#unseen ?? "true"}
       order by decided_at, gtrid limit ${PAGE_RECORDS}`,
    );
    const keys = rows
      .filter(({ gtrid, outcome, others }) => outcome !== "committed" || !(needed.has(String(gtrid)) || others === "1"))
      .map(({ gtrid }) => String(gtrid));
    if (keys.length > 0) await query(deleteByKeys(this.table, "gtrid", keys));
    const last = rows[PAGE_RECORDS - 1];
    if (last === undefined) return undefined;
    const time = literal(String(last.decided_at));
    return `(decided_at > ${time} or decided_at = ${time} and gtrid > ${literal(String(last.gtrid))})`;
  }

  /** False if the key is taken. Only a plain INSERT says that reliably. */
  #insert(query: Query, gtrid: string, outcome: "committed" | "aborted" | "finished", log?: Columns): Promise<boolean> {
    const columns = log ? ", jobs, sent" : "";
    const values = log ? `, ${literal(log.jobs)}, ${log.sent === null ? "null" : literal(log.sent)}` : "";
    return query(
      `insert into ${this.table} (gtrid, outcome${columns}) values (${literal(gtrid)}, '${outcome}'${values})`,
    ).then(
      () => true,
      (error) => (hasNumber(error, DUPLICATE_KEY) ? false : Promise.reject(error)),
    );
  }
}

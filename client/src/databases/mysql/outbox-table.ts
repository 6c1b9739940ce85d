import { createHash } from "node:crypto";
import { otherStore } from "../../coordinator/identity.ts";
import { FOLLOWS } from "../../outbox/followers.ts";
import type { GroupRow, HeldOutbox, Outbox, OutboxStatus, Progress, Remainder } from "../../outbox/port.ts";
import { EXPIRED, type Row } from "../../outbox/rows.ts";
import type { Sink } from "../../queues/collector.ts";
import { BYTES_PER_CALL } from "../../sending/limits.ts";
import type { MysqlRecords } from "./commit-records.ts";
import { DUPLICATE_KEY, hasNumber, isConflict, LOCK_WAIT_TIMEOUT } from "./errors.ts";
import type { Origins } from "./origins.ts";
import type { Query, Result } from "./pool.ts";
import { type ForeignTransaction, sinkIn } from "./sending.ts";
import { IMPATIENT, type Sql } from "./sql.ts";
import type { Names } from "./tables.ts";
import { deleteByKeys, listOf, literal, updateByIds } from "./text.ts";

/** Binary, because a collation would take two queues for one if they differ only in case. */
const DESTINATION =
  "cast(left(coalesce(concat('queue ', queue), concat('exchange ', exchange), 'no queue'), 200) as binary)";
const SIZE = ["queue", "exchange", "routing_key", "body", "bytes", "options"]
  .map((column) => `coalesce(length(${column}), 0)`)
  .join(" + ");
const IS_WAITING = "set_aside is null";
const IS_SET_ASIDE = "set_aside is not null";
const IS_FOLLOWER = `set_aside like '${FOLLOWS}%'`;
const GROUP = "cast(case when json_valid(options) then json_unquote(json_extract(options, '$.group')) end as binary)";
/** Rows that one statement changes. */
const PAGE_ROWS = 5_000;
/** A reason may quote the row, and must fit its column. */
const REASON_CHARACTERS = 10_000;

/** The statements on the outbox and on its lock row. Rows are read without locks, and changed by their ids, so senders never wait. */
export class OutboxTable implements Outbox {
  readonly isBesideStore = false;
  readonly name: string;
  readonly #sql: Sql;
  readonly #records: MysqlRecords;
  readonly #names: Names;
  readonly #lock: string;
  readonly #origins: Origins;
  /** To measure a row, the server reads all of it. So after large rows, a hand-over looks at few. */
  #measuredRows = Number.POSITIVE_INFINITY;

  constructor(sql: Sql, names: Names, records: MysqlRecords, origins: Origins) {
    this.name = names.outbox;
    this.#sql = sql;
    this.#records = records;
    this.#names = names;
    this.#lock = names.outboxLock;
    this.#origins = origins;
  }

  sinkIn(tx: ForeignTransaction, onSent: () => void): Sink {
    return sinkIn(tx, this.#names, this.#sql.isMariadb, onSent);
  }

  locked(storeId: string, work: (held: HeldOutbox) => Promise<void>): Promise<void> {
    const begunAtMs = Date.now();
    return this.#sql.own(async (query) => {
      const lock = await this.#takeLock(query, storeId);
      if (lock === undefined) return;
      await work({
        ...lock,
        oldest: (most, except) => this.#oldest(query, storeId, most, except),
        groupsSetAside: (groups, beforeId) => this.#groupsSetAside(query, groups, beforeId),
        setAside: (ids, reason) => this.#setAside(query, ids, reason),
        forgetLast: () => this.#remove(query, [], null),
        // The client has the connection to itself, and closes it unless the server confirms the rollback.
        prepareAndRemove: (branch, gtrid, sent, ids) =>
          this.#remove(query, ids, gtrid).then(() =>
            this.#records.prepareAndRecord(query, begunAtMs, branch, gtrid, sent),
          ),
      });
    }, IMPATIENT);
  }

  async collect(sent: number, ms: number): Promise<boolean> {
    // The name of a lock holds for the whole server, and has at most 64 characters.
    const name = `'cairn-outbox-${createHash("sha256").update(this.name).digest("hex").slice(0, 32)}'`;
    const recently = "utc_timestamp(6) - interval 1 second";
    const { rows } = await this.#sql.read(
      `select case when not get_lock(${name}, 0) then 'taken'
                   when (select created_at from ${this.name} order by id desc limit 1 offset ${sent}) > ${recently}
                     or (select decided_at from ${this.#names.transactions}
                         where gtrid = (select last_gtrid from ${this.#lock} where id = 1)) > ${recently}
                   then concat('waited', sleep(${ms / 1_000}), release_lock(${name}))
                   else concat('alone', release_lock(${name})) end as how`,
      // An interrupted statement may keep the lock, even without an error. All functions would then leave their rows to nobody.
      `do release_lock(${name})`,
    );
    return rows[0]?.how !== "taken";
  }

  noteEnded(gtrid: string): Promise<void> {
    return this.#sql.own(async (query) => {
      const { rows } = await query(`select last_gtrid from ${this.#lock} where id = 1 for update skip locked`);
      if (rows[0]?.last_gtrid === gtrid) await this.#remove(query, [], null);
    }, IMPATIENT);
  }

  rethrow(error: unknown): never {
    throw error;
  }

  setAside(ids: readonly string[], reason: string): Promise<void> {
    return this.#sql.own((query) => this.#setAside(query, ids, reason));
  }

  /** For `adopt()` and `resume()`: the waiting rows may have been sent, by the original or before the restore. */
  async restart(query: Query, storeId: string, what: "copy" | "original"): Promise<void> {
    await this.#origins.takeOver(query, storeId);
    const last = what === "copy" ? "null" : "last_gtrid";
    await query(`update ${this.#lock} set store_id = ${literal(storeId)}, last_gtrid = ${last} where id = 1`);
    const reason = `it may have been sent before ${what === "copy" ? "adopt" : "resume"}() was called`;
    await this.#free(query, IS_FOLLOWER);
    for await (const ids of this.#idsWhere(query, IS_WAITING)) await this.#setAside(query, ids, reason);
  }

  resolveSetAside(action: "send" | "delete", wanted: readonly string[] | undefined): Promise<number> {
    // MySQL doesn't say in which order it assigns the columns, so a statement of its own reads the reason.
    const change = async (query: Query, ids: readonly string[]): Promise<Result> => {
      if (action === "delete") return query(`${deleteByKeys(this.name, "id", ids)} and ${IS_SET_ASIDE}`);
      await query(this.#update(ids, "created_at = utc_timestamp(6)", `set_aside = ${literal(EXPIRED)}`));
      return query(this.#update(ids, this.#origins.sendAgain, IS_SET_ASIDE));
    };
    // An operator who clears up this database's rows doesn't mean to delete the jobs of another.
    const chosen = wanted === undefined ? this.#origins.mayBeOwn : `id in (${["null", ...wanted].join()})`;
    const isWanted = `${IS_SET_ASIDE} and ${chosen}`;
    const reasons = wanted?.map((id) => literal(FOLLOWS + BigInt(id)));
    const isFreed =
      reasons === undefined ? IS_FOLLOWER : `set_aside in (${["null", ...reasons].join()}) and (${chosen}) is not true`;
    return this.#sql.own(async (query) => {
      await query(`select id from ${this.#lock} where id = 1 for update`);
      await this.#free(query, isFreed);
      let count = 0;
      for await (const ids of this.#idsWhere(query, isWanted)) count += (await change(query, ids)).affectedRows;
      return count;
    });
  }

  /** Lets these followers wait again. */
  async #free(query: Query, condition: string): Promise<void> {
    for await (const ids of this.#idsWhere(query, condition))
      await query(this.#update(ids, "set_aside = null", IS_SET_ASIDE));
  }

  async status(): Promise<OutboxStatus> {
    const { rows } = await this.#sql.read(
      `select count(*) - count(set_aside) as waiting, count(set_aside) as aside,
              ${ageOf(`min(case when ${IS_WAITING} then created_at end)`)} as age from ${this.name}`,
    );
    const { waiting, aside, age } = rows[0] ?? {};
    return { waiting: Number(waiting), setAside: Number(aside), oldestAgeSeconds: Math.max(0, Number(age)) };
  }

  async owner(): Promise<string | undefined> {
    return (await this.#sql.read(`select store_id from ${this.#lock} where id = 1`)).rows[0]?.store_id ?? undefined;
  }

  async newestId(): Promise<string> {
    return (await this.#sql.read(`select max(id) as id from ${this.name}`)).rows[0]?.id ?? "0";
  }

  async progress(upToId: string, except: readonly string[]): Promise<Progress> {
    const { rows } = await this.#sql.read(
      `select exists (select 1 from ${this.name} where id <= ${upToId} and ${isDue(except)}) as waiting,
              (select last_gtrid from ${this.#lock} where id = 1) as gtrid`,
    );
    return { hasWaiting: rows[0]?.waiting === "1", lastGtrid: rows[0]?.gtrid ?? undefined };
  }

  async remainders(upToId: string, refused: readonly string[], whose?: "all"): Promise<readonly Remainder[]> {
    const { rows } = await this.#sql.read(
      `select ${DESTINATION} as destination, cast(set_aside as binary) as reason, count(*) as count,
              substring_index(group_concat(id order by id), ',', 10) as ids
       from ${this.name} where id <= ${upToId} and not (${isDue(refused)}) and ${whose === "all" || this.#origins.mayBeOwn}
       group by 1, 2 order by min(id) limit 10`,
    );
    return rows.map(({ destination, reason = null, count, ids }) => ({
      destination: String(destination),
      reason,
      count: Number(count),
      ids: String(ids).split(","),
    }));
  }

  /** Takes the lock until the transaction ends. Undefined if another hand-over has it. */
  async #takeLock(query: Query, storeId: string): Promise<Pick<HeldOutbox, "lastGtrid" | "isNew"> | undefined> {
    const text = `select store_id, last_gtrid from ${this.#lock} where id = 1`;
    const [row] = (await query(`${text} for update skip locked`)).rows;
    if (row?.store_id === storeId) return { lastGtrid: row.last_gtrid ?? undefined };
    if (row !== undefined) throw otherStore(String(row.store_id), storeId);
    if ((await query(text)).rows.length > 0) return undefined;
    return query(`insert into ${this.#lock} (id, store_id) values (1, ${literal(storeId)})`).then(
      () => ({ lastGtrid: undefined, isNew: true }),
      (error) =>
        hasNumber(error, DUPLICATE_KEY, LOCK_WAIT_TIMEOUT) || isConflict(error) ? undefined : Promise.reject(error),
    );
  }

  async #oldest(
    query: Query,
    storeId: string,
    most: number,
    except: readonly string[],
  ): ReturnType<HeldOutbox["oldest"]> {
    const limit = Math.min(most, this.#measuredRows);
    // One statement has one snapshot, so no row overtakes one that was committed before it was sent.
    const { rows: all } = await query(
      `select id, ${SIZE} as size, ${this.#origins.columns}
       from ${this.name} force index (primary) where ${isDue(except)} order by id limit ${limit}`,
    );
    const found = await this.#setAsideOthers(query, storeId, all);
    let total = 0;
    const taken = found.filter(({ size }, i) => {
      total += Number(size);
      return total <= BYTES_PER_CALL || i === 0;
    });
    if (taken.length === 0) return { rows: [], hasMore: all.length >= limit };
    this.#measuredRows = Math.max(2 * taken.length, taken.length < found.length ? 0 : this.#measuredRows);
    const oversized = Number(taken[0]?.size) > BYTES_PER_CALL;
    const columns = { queue: "queue", exchange: "exchange", key: "routing_key", body: "body", options: "options" };
    const content = Object.entries({ ...columns, bytes: "to_base64(bytes)" }).map(
      ([name, column]) => `${oversized ? "null" : `cast(${column} as binary)`} as \`${name}\``,
    );
    const { rows } = await query(
      `select id, ${DESTINATION} as destination, ${content.join()}, ${ageOf("created_at")} as age,
              exists (select 1 from ${this.name} where id < ${taken.at(-1)?.id} and ${IS_SET_ASIDE}) as follows
       from ${this.name} where id in (${taken.map(({ id }) => id).join()}) order by id limit ${taken.length}`,
    );
    return {
      rows: rows.map((row) => ({ ...row, oversized }) as Row),
      hasMore: all.length >= limit || found.length > taken.length,
      mayFollow: rows[0]?.follows === "1",
    };
  }

  async #groupsSetAside(query: Query, groups: readonly string[], beforeId: string): Promise<readonly GroupRow[]> {
    const { rows } = await query(
      `select min(id) as id, ${DESTINATION} as destination, ${GROUP} as name from ${this.name}
       where id < ${beforeId} and set_aside <> ${literal(EXPIRED)} and ${GROUP} in (${listOf(groups)}) and ${this.#origins.mayBeOwn}
       group by 2, 3 order by 1`,
    );
    return rows.map(({ id, destination, name }) => ({
      id: String(id),
      destination: String(destination),
      group: String(name),
    }));
  }

  /** Returns the rows that may go to this store. They go in the same hand-over, so a busy sender of the others can't hold them up. */
  async #setAsideOthers(query: Query, storeId: string, rows: Result["rows"]): Promise<Result["rows"]> {
    const reasons = rows.map((row) => this.#origins.reasonFor(row, storeId));
    for (const reason of new Set(reasons)) {
      if (reason === undefined) continue;
      const ids = rows.filter((_, i) => reasons[i] === reason).map(({ id }) => String(id));
      await this.#setAside(query, ids, reason);
    }
    return rows.filter((_, i) => reasons[i] === undefined);
  }

  async #remove(query: Query, ids: readonly string[], gtrid: string | null): Promise<void> {
    if (ids.length > 0 && (await query(deleteByKeys(this.name, "id", ids))).affectedRows !== ids.length) {
      throw new Error(`another program has deleted rows of ${this.name} during their hand-over, which begins again`);
    }
    await query(`update ${this.#lock} set last_gtrid = ${gtrid === null ? "null" : literal(gtrid)} where id = 1`);
  }

  async #setAside(query: Query, ids: readonly string[], reason: string): Promise<void> {
    await query(this.#update(ids, `set_aside = ${literal(reason.slice(0, REASON_CHARACTERS))}`, IS_WAITING));
  }

  #update(ids: readonly string[], change: string, condition: string): string {
    return `${updateByIds(this.name, ids, change)} and ${condition}`;
  }

  /** Yields the ids of one page at a time, in ascending order. Rows that are sent later are left out. */
  async *#idsWhere(query: Query, condition: string): AsyncGenerator<readonly string[]> {
    const newest = (await query(`select max(id) as id from ${this.name}`)).rows[0]?.id ?? "0";
    for (let after: string | undefined = "0"; after !== undefined;) {
      const { rows }: Result = await query(
        `select id from ${this.name} where id > ${after} and id <= ${newest} and ${condition} order by id limit ${PAGE_ROWS}`,
      );
      const ids = rows.map(({ id }) => String(id));
      if (ids.length > 0) yield ids;
      after = ids[PAGE_ROWS - 1];
    }
  }
}

const isDue = (except: readonly string[]): string =>
  except.length === 0 ? IS_WAITING : `${IS_WAITING} and ${DESTINATION} not in (${listOf(except)})`;

const ageOf = (time: string): string => `timestampdiff(microsecond, ${time}, utc_timestamp(6)) / 1e6`;

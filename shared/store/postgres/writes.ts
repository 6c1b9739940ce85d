/** Commits that arrive together share a transaction of two round trips: lock and read, then write and commit. */
import { hash } from "node:crypto";
import { itemBytes, type Write } from "../../records/write.ts";
import { needsItem, type Records } from "../like-dynamodb.ts";
import { Batches } from "./batches.ts";
import type { Database, Send } from "./database.ts";
import { bigints, type Hex } from "./literals.ts";
import { keyColumns, nameOf, putSql, type RecordRow, type RowKey, rowKeyOf, rowOf, storedOf } from "./rows.ts";

interface Wanted extends RowKey {
  readonly needsItem: boolean;
}

/** By name. Undefined stands for a deletion. */
type Changed = Map<string, RecordRow | undefined>;

interface Change {
  readonly keys: readonly Wanted[];
  /** `current` has the earlier changes of the transaction. */
  readonly run: (current: (name: string) => RecordRow | undefined, changed: Changed) => unknown;
}

/** Each key takes a lock, and the server has room for 64 for each connection that it allows. */
const KEYS_PER_TRANSACTION = 400;
/** So many new bytes count like a key. A transaction must be sent before the server takes its process for frozen. */
const BYTES_PER_KEY = 10_000;
/** Leaves half of a transaction to callers. */
const EXPIRED_AT_ONCE = KEYS_PER_TRANSACTION / 2;

export class Writes {
  readonly #database: Database;
  readonly #batches = new Batches<Change, unknown>({
    run: (changes) => this.#database.transaction((send, commit) => this.#writeAll(changes, send, commit)),
    lanes: 1,
    maxWeight: KEYS_PER_TRANSACTION,
  });

  constructor(database: Database) {
    this.#database = database;
  }

  /** `run` sees the current records of these writes, and no process changes them until its own changes are committed. */
  apply<T>(writes: readonly Write[], run: (records: Records) => T): Promise<T> {
    const change: Change = {
      keys: writes.map((write) => ({ ...rowKeyOf(write.key), needsItem: needsItem(write) })),
      run: (current, changed) => run(recordsOf(current, changed)),
    };
    const bytes = writes.reduce((sum, write) => sum + (write.kind === "put" ? itemBytes(write.item) : 0), 0);
    return this.#batches.add(change, writes.length + bytes / BYTES_PER_KEY) as Promise<T>;
  }

  /** Deletes some expired records, and returns whether there may be more. A record that a commit renews concurrently stays. */
  async expire(nowMs: number): Promise<boolean> {
    const now = Math.floor(nowMs / 1_000);
    const due = await this.#database.read(`
      SELECT encode(pk, 'hex'), encode(sk, 'hex') FROM ${this.#database.schema}.records
      WHERE ttl <= ${now} ORDER BY ttl LIMIT ${EXPIRED_AT_ONCE}`);
    const keys = due.map(([pk, sk]) => ({ pk: pk as Hex, sk: sk as Hex, needsItem: false }));
    const run: Change["run"] = (current, changed) => {
      for (const name of keys.map(nameOf)) {
        if ((current(name)?.ttl ?? Number.POSITIVE_INFINITY) <= now) changed.set(name, undefined);
      }
    };
    if (keys.length > 0) await this.#batches.add({ keys, run }, keys.length);
    return keys.length === EXPIRED_AT_ONCE;
  }

  async #writeAll(changes: readonly Change[], send: Send, commit: Send): Promise<PromiseSettledResult<unknown>[]> {
    const keys = new Map<string, Wanted>();
    for (const key of changes.flatMap((change) => change.keys)) {
      if (!keys.get(nameOf(key))?.needsItem) keys.set(nameOf(key), key);
    }
    const before = await this.#lockAndRead([...keys.values()], send);
    const after: Changed = new Map();
    const results = changes.map(({ run }): PromiseSettledResult<unknown> => {
      // Apart from the others', so that a change which throws halfway leaves nothing.
      const own: Changed = new Map();
      try {
        const value = run((name) => (own.has(name) ? own : after.has(name) ? after : before).get(name), own);
        for (const [name, row] of own) after.set(name, row);
        return { status: "fulfilled", value };
      } catch (reason) {
        return { status: "rejected", reason };
      }
    });
    const { schema } = this.#database;
    const gone = [...after].flatMap(([name, row]) => (row === undefined && before.get(name)) || []);
    const puts = [...after.values()].filter((row) => row !== undefined);
    await commit(`${gone.length > 0 ? deleteSql(schema, gone) : ""}; ${puts.length > 0 ? putSql(schema, puts) : ""}`);
    return results;
  }

  /**
   * Advisory locks, because a missing record has no row to lock. They are sorted, so there is no deadlock. The read is a statement of
   * its own, because a statement sees only what was committed when it began.
   */
  async #lockAndRead(keys: readonly Wanted[], send: Send): Promise<ReadonlyMap<string, RecordRow>> {
    const { schema } = this.#database;
    const locks = BigInt64Array.from(keys, (key) => hash("sha256", schema + nameOf(key), "buffer").readBigInt64BE());
    const rows = await send(`
      SELECT count(pg_advisory_xact_lock(id)) FROM unnest(${bigints([...locks.sort()])}) id;
      SELECT i, CASE WHEN whole = 1 THEN encode(item, 'hex') END, bytes, ttl
      FROM unnest(${keyColumns(keys)}, ${bigints(keys.map((key) => Number(key.needsItem)))})
        WITH ORDINALITY k (pk, sk, whole, i), ${rowAtKey(schema, "item, bytes, ttl")}`);
    return new Map(
      rows.map(([i, item, bytes, ttl]) => {
        const key = keys[Number(i) - 1] as Wanted;
        return [
          nameOf(key),
          { ...key, item: item as Hex, bytes: Number(bytes), ttl: ttl === null ? null : Number(ttl) },
        ];
      }),
    );
  }
}

/** With LIMIT, the planner can't join with a scan of the whole table, however old its statistics are. */
const rowAtKey = (schema: string, columns: string): string =>
  `LATERAL (SELECT ${columns} FROM ${schema}.records WHERE pk = k.pk AND sk = k.sk LIMIT 1) r`;

const deleteSql = (schema: string, keys: readonly RowKey[]): string => `
  DELETE FROM ${schema}.records WHERE ctid = ANY (ARRAY(
    SELECT r.ctid FROM unnest(${keyColumns(keys)}) k (pk, sk), ${rowAtKey(schema, "ctid")}
  ))`;

const recordsOf = (current: (name: string) => RecordRow | undefined, changed: Changed): Records => ({
  get(key) {
    const row = current(nameOf(rowKeyOf(key)));
    return row && storedOf(row);
  },
  put(key, item) {
    const row = rowOf(item, rowKeyOf(key));
    changed.set(nameOf(row), row);
    return row.bytes;
  },
  remove: (key) => void changed.set(nameOf(rowKeyOf(key)), undefined),
});

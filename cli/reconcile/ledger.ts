/**
 * What `cairn reconcile` has read from the logs: the transactions to repeat, and the jobs that were handled or are stored. There may be
 * millions, so they are in a temporary file of SQLite, which has no name, and is gone when the process ends.
 */

import { DatabaseSync } from "node:sqlite";
import { collectGarbage } from "./garbage.ts";
import type { CommitRecord } from "./logs.ts";

const SCHEMA = `
  CREATE TABLE lost (gtrid TEXT PRIMARY KEY, atMs REAL NOT NULL, jobs TEXT, sent TEXT, isPartial INTEGER);
  CREATE INDEX in_order ON lost (atMs);
  CREATE TABLE handled (identity TEXT PRIMARY KEY, lost INTEGER NOT NULL, found INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID;
  CREATE TABLE stored (identity TEXT PRIMARY KEY) WITHOUT ROWID;
  CREATE TABLE deduplicated (name TEXT NOT NULL, atMs REAL NOT NULL, forMs REAL NOT NULL, identity TEXT NOT NULL, isLost INTEGER);
  PRAGMA journal_mode = OFF;
  BEGIN`;

/** Concurrent sends with one deduplication id all pass their prepares. If one was handled, Cairn has dropped the others. */
const END_DUPLICATES = `
  CREATE TABLE originals AS SELECT name, atMs FROM deduplicated JOIN handled USING (identity);
  CREATE INDEX by_name ON originals (name, atMs);
  INSERT OR IGNORE INTO handled (identity, lost) SELECT identity, 1 FROM deduplicated d WHERE isLost AND EXISTS (
    SELECT 1 FROM originals o WHERE o.name = d.name AND o.atMs > d.atMs - d.forMs AND o.atMs < d.atMs + d.forMs)`;

/** A send with a deduplication id. */
interface Deduplicated {
  /** Its queue and that id. */
  readonly name: string;
  readonly atMs: number;
  /** For how long the queue remembers the id. */
  readonly forMs: number;
  readonly identity: string;
  /** The store lacks its commit. */
  readonly isLost: boolean;
}

export interface Lost extends CommitRecord {
  /** 1 if a torn backup has the transaction, and may only lack some of its jobs. */
  readonly isPartial: 0 | 1;
}

export type Ledger = ReturnType<typeof openLedger>;

export function openLedger() {
  const file = new DatabaseSync("");
  file.exec(SCHEMA);
  const addLost = file.prepare("INSERT OR IGNORE INTO lost VALUES (?, ?, ?, ?, ?)");
  const inOrder = file.prepare("SELECT * FROM lost ORDER BY atMs");
  const newest = file.prepare("SELECT gtrid FROM lost WHERE NOT isPartial ORDER BY atMs DESC LIMIT ?");
  const addHandled = file.prepare(
    "INSERT INTO handled (identity, lost) VALUES (?, ?) ON CONFLICT DO UPDATE SET lost = lost + excluded.lost",
  );
  const addFound = file.prepare("UPDATE handled SET found = found + 1 WHERE identity = ? AND lost > 0 RETURNING *");
  const handled = file.prepare("SELECT * FROM handled WHERE identity = ?");
  const addStored = file.prepare("INSERT OR IGNORE INTO stored VALUES (?)");
  const stored = file.prepare("SELECT * FROM stored WHERE identity = ?");
  const addDeduplicated = file.prepare("INSERT INTO deduplicated VALUES (?, ?, ?, ?, ?)");
  return {
    addLost: ({ gtrid, atMs, jobs, sent, isPartial }: Lost): void =>
      void addLost.run(gtrid, atMs, jobs, sent, isPartial),
    /** The oldest first. */
    *lost(): Iterable<Lost> {
      for (const record of inOrder.iterate() as Iterable<unknown> as Iterable<Lost>) {
        collectGarbage(record);
        yield record;
      }
    },
    newestLost: (count: number): readonly string[] => newest.all(count).map(({ gtrid }) => String(gtrid)),
    /** `isLost`: the store lacks the transaction that has handled the job, or may lack that part of it. */
    addHandled: (identity: string, isLost: boolean): void => void addHandled.run(identity, Number(isLost)),
    wasHandled: (identity: string): boolean => handled.get(identity) !== undefined,
    addDeduplicated: ({ name, atMs, forMs, identity, isLost }: Deduplicated): void =>
      void addDeduplicated.run(name, atMs, forMs, identity, Number(isLost)),
    /** From now on, the duplicates of handled jobs count as handled. Call it once, after all records. */
    endDuplicates: (): void => file.exec(END_DUPLICATES),
    addStored: (identity: string): void => void addStored.run(identity),
    isStored: (identity: string): boolean => stored.get(identity) !== undefined,
    /** Counts a job of the store. Jobs of version 0.10 may share an identity, and it is `unclear` if only some were handled. */
    addFound(identity: string): "open" | "handled" | "unclear" {
      const row = addFound.get(identity);
      if (row === undefined) return "open";
      return Number(row.found) > Number(row.lost) ? "unclear" : "handled";
    },
    mustGo(identity: string): boolean {
      const row = handled.get(identity);
      return row !== undefined && Number(row.lost) >= Math.max(1, Number(row.found));
    },
    close: (): void => file.close(),
  };
}

/**
 * What `cairn reconcile` has read from the logs: the transactions to repeat, and the jobs that were handled or are stored. There may be
 * millions, so they are in a temporary file of SQLite, which has no name, and is gone when the process ends.
 */
import { DatabaseSync } from "node:sqlite";
import type { CommitRecord } from "./logs.ts";

const SCHEMA = `
  CREATE TABLE lost (gtrid TEXT PRIMARY KEY, atMs REAL NOT NULL, jobs TEXT, sent TEXT, isPartial INTEGER);
  CREATE INDEX in_order ON lost (atMs);
  CREATE TABLE handled (digest TEXT PRIMARY KEY, lost INTEGER NOT NULL, found INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID;
  CREATE TABLE stored (digest TEXT PRIMARY KEY) WITHOUT ROWID;
  PRAGMA journal_mode = OFF;
  BEGIN`;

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
  const addHandled = file.prepare(
    "INSERT INTO handled (digest, lost) VALUES (?, ?) ON CONFLICT DO UPDATE SET lost = lost + excluded.lost",
  );
  const addFound = file.prepare("UPDATE handled SET found = found + 1 WHERE digest = ? AND lost > 0 RETURNING *");
  const handled = file.prepare("SELECT * FROM handled WHERE digest = ?");
  const addStored = file.prepare("INSERT OR IGNORE INTO stored VALUES (?)");
  const stored = file.prepare("SELECT * FROM stored WHERE digest = ?");
  return {
    addLost: ({ gtrid, atMs, jobs, sent, isPartial }: Lost): void =>
      void addLost.run(gtrid, atMs, jobs, sent, isPartial),
    /** The oldest first. */
    lost: (): Iterable<Lost> => inOrder.iterate() as Iterable<unknown> as Iterable<Lost>,
    /** `isLost`: the store lacks the transaction that has handled the job, or may lack that part of it. */
    addHandled: (digest: string, isLost: boolean): void => void addHandled.run(digest, Number(isLost)),
    wasHandled: (digest: string): boolean => handled.get(digest) !== undefined,
    addStored: (digest: string): void => void addStored.run(digest),
    isStored: (digest: string): boolean => stored.get(digest) !== undefined,
    /** Counts a job of the store. Jobs from outside transactions may share a digest, and it is `unclear` if only some were handled. */
    addFound(digest: string): "open" | "handled" | "unclear" {
      const row = addFound.get(digest);
      if (row === undefined) return "open";
      return Number(row.found) > Number(row.lost) ? "unclear" : "handled";
    },
    mustGo(digest: string): boolean {
      const row = handled.get(digest);
      return row !== undefined && Number(row.lost) >= Math.max(1, Number(row.found));
    },
    close: (): void => file.close(),
  };
}

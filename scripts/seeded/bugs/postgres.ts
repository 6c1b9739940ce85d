import type { Bug } from "../bug.ts";

/** The store in PostgreSQL, and processes that share it. */
export const postgres: readonly Bug[] = [
  {
    name: "pgstore-no-locks",
    rule: "No other process changes a record between the check of a condition and the commit.",
    file: "shared/store/postgres/functions.ts",
    find: "pg_advisory_xact_lock(id)",
    replace: "pg_advisory_xact_lock_shared(id)",
  },
  {
    name: "pgstore-group-sees-old-records",
    rule: "A commit sees the earlier commits of its group.",
    file: "shared/store/postgres/writes.ts",
    find: "after.get(name) ?? old.get(name)",
    replace: "old.get(name)",
  },
  {
    name: "pgstore-expires-renewed",
    rule: "A record that was renewed does not expire.",
    file: "shared/store/postgres/writes.ts",
    find: "(view.get(key)?.ttl ?? Number.POSITIVE_INFINITY) <= now",
    replace: "view.get(key) !== undefined",
  },
  {
    name: "pgstore-trusts-guess",
    rule: "A commit is judged by the records in the database, not by those that its process remembers.",
    file: "shared/store/postgres/writes.ts",
    find: "lockRecords(schema, keys, guessed)",
    replace: "lockRecords(schema, keys)",
  },
  {
    name: "pgstore-commits-without-chunk",
    rule: "No record refers to a chunk that was not stored.",
    file: "shared/store/postgres/store.ts",
    find: "this.#lost ??= error;",
    replace: "void error;",
  },
  {
    name: "pgstore-queues-without-chunk",
    rule: "No message in the command queue refers to a chunk that was not stored.",
    file: "shared/broker/async/transient.ts",
    find: 'ttlSeconds, "message")',
    replace: "ttlSeconds)",
  },
  {
    name: "pgstore-no-flush",
    rule: "A commit is answered when the disk has it.",
    file: "shared/store/postgres/database.ts",
    find: "ELSE 'on' END",
    replace: "ELSE current_setting('synchronous_commit') END",
  },
  {
    name: "pgstore-commands-overtake",
    rule: "Only the first command of a group is delivered.",
    file: "local/storage/postgres/commands.ts",
    find: "AND number = (SELECT min(number)",
    replace: "AND number >= (SELECT min(number)",
  },
  {
    name: "pgstore-reads-standby",
    rule: "No strong read comes from a standby.",
    file: "shared/store/postgres/database.ts",
    find: "READ COMMITTED, READ WRITE;",
    replace: "READ COMMITTED;",
  },
  {
    name: "pgstore-queries-share-limit",
    rule: "Two queries share a read only if they have the same limit.",
    file: "shared/store/postgres/reads.ts",
    find: "range.limit}`",
    replace: "0}`",
  },
  {
    name: "pgstore-later-write-skips-read",
    rule: "A record is read if any write of a group needs it.",
    file: "shared/store/postgres/writes.ts",
    find: "if (!distinct.get(nameOf(key))?.needsItem) distinct.set(",
    replace: "distinct.set(",
  },
];

import type { Bug } from "../bug.ts";

/** The messages that a transaction inserts into the outbox at its end. */
export const heldRows: readonly Bug[] = [
  {
    name: "held-group-placed-at-send",
    rule: "A message of a group gets its place after its transaction has taken its locks.",
    file: "client/src/databases/sql/held-rows.ts",
    find: " && !options?.group",
    replace: "",
  },
  {
    name: "held-key-placed-at-send",
    rule: "A message with a key gets its place after its transaction has taken its locks.",
    file: "client/src/databases/sql/held-rows.ts",
    find: " && !options?.key",
    replace: "",
  },
  {
    name: "held-rows-overtaken",
    rule: "No message passes a held one of its transaction.",
    file: "client/src/databases/sql/held-rows.ts",
    find: "this.isEmpty && ",
    replace: "",
  },
  {
    name: "held-rows-ignore-savepoint",
    rule: "A rollback to a savepoint undoes a held message.",
    file: "client/src/databases/sql/held-rows.ts",
    find: "remaining.has(mark)",
    replace: "true",
  },
  {
    name: "held-rows-placed-unchecked",
    rule: "The statement that inserts all held messages does nothing if a savepoint has undone one.",
    file: "client/src/databases/postgres/marks.ts",
    find: "write(isNoneLost)",
    replace: 'write("true")',
  },
  {
    name: "held-rows-not-moved",
    rule: "Messages beyond the limit of memory get their place at the end, too.",
    file: "client/src/databases/sql/held-rows.ts",
    find: "this.#movableIds.push(id)",
    replace: "id",
  },
  {
    name: "held-rows-before-deferred-lock",
    rule: "Held messages get their place after the locks of deferred constraints.",
    file: "client/src/databases/postgres/deferred.ts",
    find: "where tgdeferrable",
    replace: "where false",
  },
  {
    name: "held-rows-missed-unnoticed",
    rule: "A transaction fails if a late rollback has kept its held messages out of the outbox.",
    file: "client/src/databases/postgres/sending.ts",
    find: "throw endedByOthers();",
    replace: "return;",
  },
  {
    name: "held-rows-miss-early-commit",
    rule: "On MySQL, a statement that commits early commits the held messages, too.",
    file: "client/src/databases/mysql/user-transaction.ts",
    find: "send, copies.before(text)",
    replace: "send",
  },
];

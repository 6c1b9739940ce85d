import type { Bug } from "../bug.ts";

const loan = "client/src/databases/postgres/adapters/pg-loan.ts";
const guard = "client/src/coordinator/freeze-guard.ts";

/** No transaction outlives the call that began it. */
export const endedTransactions: readonly Bug[] = [
  {
    name: "outliving-trusts-the-orm",
    rule: "A connection whose ROLLBACK was not confirmed doesn't return to its pool.",
    file: loan,
    find: "if (this.wasLeftOpen || isRunning)",
    replace: "if (false)",
  },
  {
    name: "outliving-open-transaction-is-success",
    rule: "A transaction that the ORM has left open doesn't succeed.",
    file: "client/src/databases/postgres/sql.ts",
    find: "if (watch.connection?.wasLeftOpen) throw leftOpen();",
    replace: "",
  },
  {
    name: "outliving-closes-returned-connection",
    rule: "The client never touches a connection that its pool has again.",
    file: loan,
    find: 'this.#state = "returned";',
    replace: "",
  },
  {
    name: "outliving-cancels-on-returned-connection",
    rule: "An aborted transaction cancels no statement of the connection's next user.",
    file: "client/src/databases/postgres/user-transaction.ts",
    find: "if (connection?.isReturned) return;",
    replace: "",
  },
  {
    name: "outliving-hook-is-silence",
    rule: "A slow hook of the ORM is no silent connection.",
    file: "client/src/databases/sql/watchdog.ts",
    find: "if (this.connection?.isIdle) this.restart();",
    replace: "",
  },
  {
    name: "outliving-sequelize-repeats-commit",
    rule: "Sequelize doesn't repeat a COMMIT that has failed.",
    file: "client/src/databases/postgres/adapters/sequelize.ts",
    find: ", retry: { max: 1 } }",
    replace: " }",
  },
  {
    name: "outliving-hand-over-presumes-rollback",
    rule: "After a hand-over's deletion has got no answer, only the commit record decides its branch.",
    file: "client/src/databases/postgres/commit-records.ts",
    find: "if (alongside !== undefined) branch.mayCommit();",
    replace: "",
  },
  {
    name: "outliving-function-keeps-transaction",
    rule: "A function's last call closes the transactions that are still open.",
    file: guard,
    find: "close(new Error(reason));",
    replace: "void close;",
  },
  {
    name: "outliving-function-begins-after-return",
    rule: "After a function's last call has returned, no transaction begins.",
    file: guard,
    find: "this.#waiting = [];",
    replace: "",
  },
  {
    name: "outliving-hand-over-outwaits-deadline",
    rule: "At its deadline, a hand-over stops waiting for Cairn under the outbox's lock.",
    file: "client/src/outbox/hand-over.ts",
    find: "unlessAborted(signal, this.#commit(",
    replace: "unlessAborted(undefined, this.#commit(",
  },
  {
    name: "ended-statement-pauses-for-types",
    rule: "On postgres.js, a statement outside a transaction needs no second request, which a frozen function would not send.",
    file: "client/src/databases/postgres/adapters/postgres-js.ts",
    find: "unsafe(text, typed as never[])",
    replace: "unsafe(text, values as never[])",
  },
  {
    name: "outliving-closes-next-call",
    rule: "The end of a call doesn't close the transaction of a call that has begun since.",
    file: guard,
    find: "if (this.#calls > 0) return;",
    replace: "",
  },
];

/** Statements that several tests need, in the dialect of the database under test. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Transaction } from "../../../../client/src/postgres.ts";
import { byDialect, databaseName, isPostgres } from "./database.ts";

const placeholder = (number: number) => (isPostgres ? `$${number}` : "?");

export const insert = `insert into orders (item) values (${placeholder(1)})`;

export const insertAll = async (tx: Transaction<unknown>, messages: readonly { body: unknown }[]) => {
  const rows = messages.map((_, at) => `(${placeholder(at + 1)})`);
  await tx.query(
    `insert into orders (item) values ${rows}`,
    messages.map(({ body }) => body),
  );
};

/** As another program would send. */
export const insertInOutbox = `insert into cairn_outbox (queue, body, options) values (${[1, 2, 3].map(placeholder)})`;

/** A table with the column `n`. */
export const series = (from: number, to: number) =>
  byDialect({
    postgres: `generate_series(${from}, ${to}) n`,
    mysql: `json_table('[${Array.from({ length: to - from + 1 }, (_, n) => from + n)}]', '$[*]' columns (n int path '$')) s`,
  });

export const jsonObject = byDialect({ postgres: "json_build_object", mysql: "json_object" });

/** A time for the client's tables. */
export const secondsAgo = (seconds: number | string) =>
  byDialect({
    postgres: `now() - ${seconds} * interval '1 s'`,
    mysql: `utc_timestamp(6) - interval ${seconds} second`,
  });

export const sleepForAnHour = byDialect({ postgres: "pg_sleep(3600)::text", mysql: "sleep(3600)" });

export const endOwnConnection = byDialect({
  postgres: "select pg_terminate_backend(pg_backend_pid())",
  mysql: "kill connection_id()",
});

/** The record of a commit can't be written while an SQL condition holds: the transaction fails after its prepare. */
export const refuseCommits = (condition = "true") =>
  byDialect({
    postgres: `create function refuse() returns trigger language plpgsql as $$ begin
        if new.outcome = 'committed' and ${condition} then raise 'no commit'; end if; return new; end $$;
      create trigger refuse before insert on cairn_transactions for each row execute function refuse()`,
    mysql: `create trigger refuse before insert on cairn_transactions for each row begin
        if new.outcome = 'committed' and ${condition} then signal sqlstate '45000' set message_text = 'no commit'; end if; end`,
  });

/** Pauses before a transaction. A flush that waits for a frozen process would try 50 times a second. */
export const slowDown = async (text: string) => /^(begin|start transaction)/i.test(text) && sleep(200);

/** Makes the server end an idle transaction soon. On MySQL, it must be the first statement of each connection. */
export const endWhenIdle = byDialect({
  postgres: "set local idle_in_transaction_session_timeout = 500",
  mysql: `set session ${databaseName === "mariadb" ? "idle_write_transaction_timeout" : "wait_timeout"} = 3`,
});

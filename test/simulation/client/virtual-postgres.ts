/**
 * Gives a real PostgreSQL the scheduler's time. The schema `virtual` comes before `pg_catalog` in the search path, so statements
 * get its functions without being rewritten.
 */
import { type PostgresServer, startPostgres } from "../../support/servers/postgres.ts";
import { requestOf } from "./backend.ts";

/** Nothing in the server may happen by the real clock. */
export const startVirtualPostgres = (): Promise<PostgresServer> =>
  startPostgres("fsync=off", "autovacuum=off", "deadlock_timeout=1d", "search_path=virtual,pg_catalog,public");

/** From now on, the server's clock shows `$1`, in ms. */
export const TICK = "insert into virtual.ticks values (pg_catalog.clock_timestamp(), to_timestamp($1 / 1000.0))";

/** Replaces each SET LOCAL of a timeout, which would run in real time. Such a statement has no values. */
export const withVirtualTimeouts = (request: Buffer): Buffer => {
  if (request.toString("latin1", 0, 1) !== "Q") return request;
  const text = request.subarray(5, -1).toString();
  return requestOf(text.replace(/set local (\w+_timeout) = ('\w+')/g, "call virtual.set_timeout('$1', $2)"));
};

/** The timeouts that the statements of an answer have set, in ms. The server ignores them. */
export const timeoutsIn = (answer: Buffer): Readonly<Record<string, number>> =>
  Object.fromEntries(
    [...answer.toString("latin1").matchAll(/virtual (\w+) = (\d+)/g)].map(([, name, ms]) => [name, Number(ms)]),
  );

const clocks = ["now", "transaction_timestamp", "statement_timestamp", "clock_timestamp"].map(
  (name) => `create function virtual.${name}() returns timestamptz return virtual.at(pg_catalog.${name}());`,
);

export const VIRTUAL_SCHEMA = `
  drop schema if exists virtual cascade;
  create schema virtual;
  create table virtual.ticks (at timestamptz primary key, shown timestamptz not null);
  create function virtual.at(moment timestamptz) returns timestamptz
    return (select shown from virtual.ticks where at <= moment order by at desc limit 1);
  ${clocks.join("\n")}
  create function virtual.inet_client_port() returns int return 1;
  create view virtual.pg_stat_activity as
    select pid, datname, usename, application_name, state, wait_event_type, query,
           virtual.at(xact_start) as xact_start, virtual.at(query_start) as query_start, virtual.at(state_change) as state_change
    from pg_catalog.pg_stat_activity;

  create procedure virtual.set_timeout(name text, value text) language plpgsql as $$
  begin
    raise notice 'virtual % = %', name, date_part('epoch', regexp_replace(value, '^(\\d+)$', '\\1ms')::interval) * 1000;
  end $$;

  -- The session sleeps in virtual time, after the statement and before its commit.
  create function virtual.pg_sleep(seconds numeric) returns void language plpgsql as $$
  begin raise notice 'virtual sleep = %', round(seconds * 1000); end $$;

  -- These return only when the signal has had its effect.
  create function virtual.pg_terminate_backend(pid int) returns boolean return pg_catalog.pg_terminate_backend(pid, 600000);
  create function virtual.pg_cancel_backend(pid int) returns boolean language plpgsql as $$
  begin
    if pg_blocking_pids(pid) = '{}' then return true; end if;
    perform pg_catalog.pg_cancel_backend(pid);
    while pg_blocking_pids(pid) <> '{}' loop perform pg_catalog.pg_sleep(0.001); end loop;
    return true;
  end $$;`;

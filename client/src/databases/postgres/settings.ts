/**
 * Settings that last for one transaction. RDS Proxy pins a connection at `set_config`, and at each SET except SET LOCAL in a
 * transaction. Several adapters refuse a request with several statements, so the client puts its SET LOCALs in one DO block.
 */

export interface Setting {
  readonly name: string;
  /** An SQL expression. */
  readonly value: string;
  /** An SQL condition. Default: always. */
  readonly when?: string;
}

/** An SQL condition: this role may run a DO block. */
export const MAY_DO =
  "exists (select from pg_language where lanname = 'plpgsql' and has_language_privilege(oid, 'usage'))";

/** Makes the commit wait for the disk, without weakening a stricter setting. */
export const DURABLE = {
  name: "synchronous_commit",
  value: "'on'",
  when: "current_setting('synchronous_commit') = 'off'",
} as const satisfies Setting;

/**
 * Ends a wait for a lock, unless the connection has a limit of its own. The process may have died, or given the statement up, and the
 * server would not notice. The time outlasts the locks of a frozen process.
 */
export const LIMITED_LOCK_WAITS: Setting = {
  name: "lock_timeout",
  value: "'15s'",
  when: "current_setting('lock_timeout') = '0'",
};

/** One statement that makes these settings, in their order. */
export const setLocal = (settings: readonly Setting[], mayDo: boolean): string => {
  if (!mayDo) return `select concat(${settings.map(setConfig).join()}) is null`;
  const statements = settings.map(({ name, value, when }) => {
    const set = /^'\w*'$/.test(value)
      ? `set local ${name} = ${value};`
      : `execute 'set local ${name} = ' || quote_literal(${value});`;
    return when === undefined ? set : `if ${when} then ${set} end if;`;
  });
  return `do $$ begin ${statements.join(" ")} end $$`;
};

/** Checks the deferred constraints now. AWS doesn't say whether this SET pins, but it does say that the proxy doesn't look into routines. */
export const checkConstraints = (mayDo: boolean): string =>
  mayDo ? "do $$ begin set constraints all immediate; end $$" : "set constraints all immediate";

/** An SQL expression that makes a setting. Use it only on a direct connection, or if there is no other way. */
export const setConfig = ({ name, value, when = "true" }: Setting): string =>
  `case when ${when} then set_config('${name}', ${value}, true) end`;

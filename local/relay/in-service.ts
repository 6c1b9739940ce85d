/**
 * `cairn start --relay`: a relay for each given database, inside the service. Each has its own pool and its own client, which calls
 * the gateway as a function. The service waits for none of them at its start, and only briefly at its stop.
 */
import { Cairn } from "../../client/src/cairn.ts";
import type { Log } from "../../shared/telemetry/log.ts";
import { withoutPasswords } from "../database-url.ts";
import { callInProcess, IN_PROCESS_URL } from "../http/in-process.ts";
import type { RelayHost } from "../service.ts";
import type { RelayedDatabase } from "../settings.ts";
import { type Running, together } from "../shutdown.ts";
import { withinMs } from "../within.ts";
import { dialects } from "./databases.ts";
import { reasonsOf } from "./errors.ts";
import { keepRelaying, type Source, USUAL_PACE } from "./loop.ts";
import { resetsOf } from "./resets.ts";
import { troublesOf } from "./troubles.ts";

/** With `CLOSE_MS`, as long as the calls of push targets may delay a stop. Rows that remain wait for the next start. */
const STOP_MS = 1_500;
const CLOSE_MS = 500;

export function startRelays(databases: readonly RelayedDatabase[], host: RelayHost): Running {
  const down = new Set(databases);
  const noteState = (database: RelayedDatabase, isUp: boolean): void => {
    if (isUp) down.delete(database);
    else down.add(database);
    // URLs that differ only in their user or their options have one name.
    const name = nameOf(database);
    host.up.set(Number([...down].every((other) => nameOf(other) !== name)), { database: name });
  };
  return together(databases.map((database) => startRelay(database, host, (isUp) => noteState(database, isUp))));
}

function startRelay(database: RelayedDatabase, host: RelayHost, onState: (isUp: boolean) => void): Running {
  const { url, schema } = database;
  const name = nameOf(database);
  const stopping = new AbortController();
  const log: Log = (line, level) => host.log(`relay: ${withSchemaInFront(line)}`, level);
  const run = async (): Promise<void> => {
    const cairn = new Cairn({ url: IN_PROCESS_URL, token: host.token });
    callInProcess(cairn, host.call);
    const pool = dialects[url.kind].poolFor(url.secret);
    const source: Source = {
      kind: url.kind,
      databaseUrl: name,
      open: (options) => pool.open(cairn, { ...options, ...(schema !== undefined && { schema }) }),
      listen: pool.listen,
      noteTrouble: troublesOf(cairn, url, schema),
      resets: resetsOf(cairn, pool, url.kind),
    };
    const onStart = (): void => log(`Cairn relays from ${name}`, "info");
    const { signal } = stopping;
    await keepRelaying(source, USUAL_PACE, { signal, stopMs: STOP_MS, mayGiveUp: false, log, onStart, onState });
    await withinMs(
      CLOSE_MS,
      pool.end().catch(() => {}),
      () => {},
    );
  };
  onState(false);
  // There is no pool without a driver, or with options that the driver refuses.
  const ended = run().catch((error: unknown) => {
    log(
      `cannot use ${name}: ${reasonsOf(error, url.kind).join("; ")}. Restart the service when you have corrected that`,
    );
  });
  return {
    stop: () => {
      stopping.abort();
      return ended;
    },
  };
}

/** As it was given, but without the user, the password and the options. */
const nameOf = ({ url, schema }: RelayedDatabase): string =>
  withoutPasswords(schema === undefined ? url.shown : `${schema}=${url.shown}`);

/** The advice names the option of `cairn relay`, which the service lacks. */
const withSchemaInFront = (line: string): string =>
  line.replace(
    /(add|check) --schema(?: (\w+|".*?"))?/,
    (_, verb, name = "SCHEMA") => `${verb} ${name}= in front of the URL`,
  );

/**
 * The child of `cairn-worker --serve`: a service with its store in the application's PostgreSQL, and a relay for each of the worker's
 * schemas. `python/cairn/_serve.py` is the other side.
 *
 * The worker writes its `Order` as one line to stdin, so no other process can read the password. The service answers with one line that
 * has its address and a new token. It stops at the next line or at the end of stdin, but not at a signal: a terminal and systemd send
 * theirs to both processes, and the worker still needs the service while it drains.
 */
import { createInterface } from "node:readline";
import tls, { type ConnectionOptions } from "node:tls";
import { Tokens } from "./access/tokens.ts";
import { systemAuthorities } from "./database-tls.ts";
import { parseDatabaseUrl } from "./database-url.ts";
import { loadDriver } from "./driver.ts";
import { logLine, setLogFormat } from "./log-line.ts";
import { startRelays } from "./relay/in-service.ts";
import { type RelayHost, runService } from "./service.ts";
import { readSettings } from "./settings.ts";
import { onShutdown, type Running, together } from "./shutdown.ts";
import { oneLine } from "./start-failure.ts";
import { openPostgres } from "./storage/postgres/open.ts";
import { logWarnings } from "./warnings.ts";

interface Order {
  readonly connection: Connection;
  readonly schemas: readonly string[];
}

/** With the names of the driver's options. */
interface Connection {
  readonly host: string;
  readonly port: number;
  readonly database: string;
  readonly user: string;
  readonly password: string;
  readonly options: string;
  readonly ssl: false | Tls;
}

/** Without `ca`, a certificate is checked against the system's authorities. */
interface Tls extends Pick<ConnectionOptions, "ca" | "crl" | "cert" | "key" | "passphrase" | "minVersion"> {
  readonly rejectUnauthorized: boolean;
  /** The host that the certificate must name, if any. */
  readonly name?: string;
}

/** Each worker has such a store. With its listener and the relay's four, that makes nine connections. */
const USUAL_CONNECTIONS = 4;

const running = new AsyncDisposableStack();
const shutDown = onShutdown(() => running.disposeAsync(), []);
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => {});
process.on("unhandledRejection", (error) => logLine(`unhandled rejection: ${oneLine(error)}`));
process.on("uncaughtException", (error) => logLine(`uncaught exception: ${oneLine(error)}`));
process.stdout.on("error", () => {});
process.stderr.on("error", () => {});
setLogFormat("json");
logWarnings(logLine);

const input = createInterface(process.stdin).on("close", () => shutDown());
// Both lines may arrive at once.
input.once("line", (line) => {
  input.once("line", () => shutDown());
  serve(line).catch((error: unknown) => shutDown(oneLine(error)));
});

async function serve(line: string): Promise<void> {
  const { connection, schemas }: Order = JSON.parse(line);
  const url = parseDatabaseUrl(useByDefault(connection), ["postgres"], (rule) => new Error(`the host must ${rule}`));
  const settings = readSettings(process.env, { host: "127.0.0.1", port: 0 });
  const place = { url: url.secret, setting: "--serve", table: settings.tableName, usualConnections: USUAL_CONNECTIONS };
  const storage = await openPostgres({ ...place, allowFsyncOff: settings.allowFsyncOff }, logLine);
  running.defer(storage.close);

  // A relay's first line says that its tables exist, or why they don't. Before that, the worker would report them as missing.
  const firstLines: Promise<void>[] = [];
  const startRelay = (schema: string, host: RelayHost): Running => {
    const { promise, resolve } = Promise.withResolvers<void>();
    firstLines.push(promise);
    const log: RelayHost["log"] = (...entry) => resolve(host.log(...entry));
    return startRelays([{ url, schema }], { ...host, log });
  };
  const tokens = Tokens.withoutFile(logLine);
  const service = await runService(storage, {
    ...settings,
    secrets: process.env,
    isOpened: true,
    tokens,
    log: logLine,
    startRelays: (host) => together(schemas.map((schema) => startRelay(schema, host))),
  });
  running.defer(service.stop);
  await Promise.all(firstLines);
  process.stdout.write(`${JSON.stringify({ listensOn: service.url, token: tokens.issue("python:worker") })}\n`);
}

/**
 * A URL can't express all of libpq's settings for TLS, nor each name of a database. So they become the driver's defaults in this
 * process, and the URL that this returns only names the server in the log.
 */
function useByDefault(connection: Connection): string {
  const { host, port, database, ssl } = connection;
  const { defaults } = loadDriver<typeof import("pg")>("pg", (needed) => new Error(needed), "PostgreSQL");
  Object.assign(defaults, connection, { ssl: ssl && tlsOptionsOf(ssl) });
  return `postgres://${encodeURIComponent(host)}:${port}/${/^\w[\w.-]*$/.test(database) ? database : ""}`;
}

function tlsOptionsOf({ name, ...options }: Tls): ConnectionOptions {
  return {
    ...(options.rejectUnauthorized && { ca: options.ca ?? systemAuthorities() }),
    ...options,
    checkServerIdentity: (_, certificate) =>
      name === undefined ? undefined : tls.checkServerIdentity(name, certificate),
  };
}

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import pg from "pg";
import { afterAll, onTestFinished } from "vitest";
import { type CairnService, type StartCairnOptions, startCairn } from "../../../local/index.ts";
import { openPostgres, type PostgresStorage } from "../../../local/storage/postgres/open.ts";
import { type Client, client } from "../../support/http/client.ts";
import { eventually } from "../../support/poll.ts";
import { type PostgresServer, startPostgres, urlOf } from "../../support/servers/postgres.ts";

export interface Started extends CairnService {
  readonly client: Client;
  readonly log: readonly string[];
}

export interface DatabaseUnderTest {
  readonly server: PostgresServer;
  readonly url: string;
  /** As the superuser. */
  sql(text: string): Promise<readonly Record<string, unknown>[]>;
  /** A service, until the test ends. Like a process, it shares only the database with others. */
  start(table: string, options?: StartCairnOptions): Promise<Started>;
  /** The storage of such a service. */
  open(table: string, url?: string, clock?: () => number): Promise<PostgresStorage>;
}

/** A PostgreSQL for the tests of a file. */
export async function useDatabase(...settings: readonly string[]): Promise<DatabaseUnderTest> {
  const server = await startPostgres(...settings);
  const pool = new pg.Pool(server.connection).on("error", () => {});
  afterAll(() => pool.end().finally(server.stop));
  const url = urlOf(server);
  return {
    server,
    url,
    sql: async (text) => (await pool.query(text)).rows,
    async start(table, options) {
      const log: string[] = [];
      const service = await startCairn({ database: url, table, log: (line) => log.push(line), ...options });
      onTestFinished(service.stop);
      return { ...service, client: client(service.url), log };
    },
    async open(table, at = url, clock = Date.now) {
      const storage = await openPostgres({ url: at, setting: "database", table }, () => {}, clock);
      onTestFinished(storage.close);
      return storage;
    },
  };
}

export interface Wire {
  readonly url: string;
  /** The first server, as it is reached through this wire. */
  readonly server: PostgresServer;
  /** Holds back all bytes until `resume`, and closes nothing. */
  pause(): void;
  resume(): void;
  /** The open connections never pass anything again, and stay open. New ones work. */
  silence(): void;
  /**
   * Answers each statement for which `isMeant` holds with an error of this SQLSTATE, or closes its connection if there is none. If
   * `isExecuted`, the server has run the statement before.
   */
  answerWithError(isMeant: (statement: string) => boolean, code: string | undefined, isExecuted: boolean): void;
  /** Closes all connections, and each new one until `mend`. */
  cut(): void;
  mend(): void;
  /** Passes on the next statement that matches, and closes its connection in place of the answer. */
  loseAnswerTo(statement: RegExp): void;
  /** Never passes on the next statement that matches, as if its process had frozen. Resolves when it has come. */
  hold(statement: RegExp): Promise<unknown>;
  /** New connections lead to this server. */
  leadTo(server: PostgresServer): void;
}

/** The network between a service and its database, until the test ends. A concurrent test passes its own `onTestFinished`. */
export async function startWire(first: PostgresServer, onEnd = onTestFinished): Promise<Wire> {
  const sockets = new Set<Socket>();
  let [server, isCut] = [first, false];
  let fault: { readonly statement: RegExp; readonly onHold?: (value: unknown) => void } | undefined;
  let error: { isMeant: (statement: string) => boolean; code: string | undefined; isExecuted: boolean } | undefined;
  let heldBack: (() => void)[] | undefined;
  const whenOpen = (pass: () => void): void => void (heldBack?.push(pass) ?? pass());
  const proxy = createServer((near) => {
    if (isCut) return void near.destroy();
    const far = connect(server.connection.port, server.connection.host);
    for (const [one, other] of [
      [near, far],
      [far, near],
    ] as const) {
      sockets.add(one);
      one
        .setNoDelay()
        .on("error", () => {})
        .on("close", () => other.end());
    }
    let losesAnswer = false;
    let inPlaceOfAnswer: (() => void) | undefined;
    far.on("data", (chunk: Buffer) => {
      if (inPlaceOfAnswer === undefined) whenOpen(() => (losesAnswer ? near.destroy() : near.write(chunk)));
      else if (chunk.subarray(-READY.length).equals(READY)) inPlaceOfAnswer();
    });
    near.on("data", (chunk) => {
      if (error?.isMeant(chunk.toString())) {
        const { code, isExecuted } = error;
        inPlaceOfAnswer = () => void (code === undefined ? near.destroy() : near.write(errorResponse(code)));
        if (!isExecuted) {
          // A long statement has further chunks.
          near.removeAllListeners("data");
          return inPlaceOfAnswer();
        }
      }
      const met = fault?.statement.test(chunk.toString()) ? fault : undefined;
      if (met !== undefined) fault = undefined;
      if (met?.onHold) return met.onHold(undefined);
      losesAnswer ||= met !== undefined;
      whenOpen(() => far.write(chunk));
    });
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const cut = (): void => {
    isCut = true;
    for (const socket of sockets) socket.destroy();
  };
  onEnd(() => {
    cut();
    proxy.close();
  });
  const reached = { ...first, connection: { ...first.connection, port: (proxy.address() as AddressInfo).port } };
  return {
    url: urlOf(reached),
    server: reached,
    pause() {
      heldBack ??= [];
    },
    resume() {
      for (const pass of heldBack ?? []) pass();
      heldBack = undefined;
    },
    silence() {
      for (const socket of sockets) socket.removeAllListeners("data");
    },
    answerWithError(isMeant, code, isExecuted) {
      error = { isMeant, code, isExecuted };
    },
    cut,
    mend() {
      isCut = false;
    },
    loseAnswerTo(statement) {
      fault = { statement };
    },
    hold: (statement) =>
      new Promise((onHold) => {
        fault = { statement, onHold };
      }),
    leadTo(other) {
      server = other;
    },
  };
}

/** The server's last message for a statement that leaves no transaction open. */
const READY = Buffer.from("Z\0\0\0\x05I");

function errorResponse(code: string): Buffer {
  const message = Buffer.from(`E....SERROR\0C${code}\0Mthe test's error ${code}\0\0`);
  message.writeInt32BE(message.length - 1, 1);
  return Buffer.concat([message, READY]);
}

/** Runs statements on a connection of their own, as the URL's role. */
export async function sqlAt(url: string, text: string): Promise<readonly Record<string, unknown>[]> {
  const connection = new pg.Client(url).on("error", () => {});
  await connection.connect();
  return (await connection.query(text).finally(() => connection.end())).rows;
}

/** Makes the commits of a server wait for its standby. */
export async function makeSynchronous(primary: PostgresServer): Promise<void> {
  const sql = (text: string) => sqlAt(urlOf(primary), text);
  await sql("ALTER SYSTEM SET synchronous_standby_names = '*'");
  await sql("SELECT pg_reload_conf()");
  await eventually(async () =>
    assert.equal((await sql("SELECT FROM pg_stat_replication WHERE sync_state = 'sync'")).length, 1),
  );
}

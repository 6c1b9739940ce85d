/** The three kinds of stores: how the release creates each, and how its contents become files. */
import { execFileSync } from "node:child_process";
import { readFileSync, realpathSync } from "node:fs";
import { dirname, join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { DynamoDB } from "@aws-sdk/client-dynamodb";
import type { PlaceWanted } from "../../cli/store/place.ts";
import type { Storage } from "../../local/service.ts";
import { awsEnvironment, setEnvironment } from "../../local/storage/credentials.ts";
import type { QueuedMessage } from "../../shared/transport/port.ts";
import { startTableEngine } from "../support/servers/table-engine.ts";
import { allRecords } from "../support/tables/all-records.ts";
import { toStored } from "../support/tables/old-table.ts";
import type { Kind } from "../system/upgrade/releases.ts";
import type { Code } from "./code.ts";
import { type Files, gzip, jsonLines } from "./files.ts";

export interface NewStore {
  readonly kind: Kind;
  readonly storage: Omit<Storage, "sources">;
  /** For the release's commands. */
  readonly place: PlaceWanted;
  /** Does what the manual's commands do to a restored store of this kind. */
  reopen(backupAtMs: number): Promise<unknown>;
  /** Closes the store, after the service has stopped. `facts` are the service's last answers. */
  finish(facts: object): Promise<Files>;
}

export async function newFile(code: Code, folder: string): Promise<NewStore> {
  const path = join(folder, "cairn.sqlite");
  const storage = code.onSqlite(path, Date.now);
  await code.raiseFormat({ store: storage.store(), now: Date.now });
  const finish = async (facts: object): Promise<Files> => {
    storage.close();
    const file = new DatabaseSync(path);
    // A command of the release may have left its connection open, and then closing this one doesn't empty the log.
    file.exec("vacuum; pragma wal_checkpoint(truncate)");
    file.close();
    return { "cairn.sqlite.gz": gzip(readFileSync(path)), "sqlite.json": jsonLines(facts) };
  };
  // `cairn backup` and `cairn restore`
  const reopen = async (backupAtMs: number): Promise<unknown> => {
    await storage.store().commit([code.setRestore(code.backupAt(backupAtMs))]);
    return code.reopenSnapshot(storage.store(), Date.now());
  };
  return { kind: "SQLite file", storage, place: { data: folder }, reopen, finish };
}

export async function newTable(code: Code, folder: string): Promise<NewStore> {
  setEnvironment(awsEnvironment(process.env, []));
  const { endpoint, stop, unref } = await startTableEngine(folder, false);
  unref?.();
  await code.ensureTable(endpoint, "cairn");
  // The engine would expire the items by the real clock.
  const TimeToLiveSpecification = { AttributeName: "ttl", Enabled: false };
  await new DynamoDB({ endpoint }).updateTimeToLive({ TableName: "cairn", TimeToLiveSpecification });
  const table = code.onDynamodb("cairn", endpoint);
  await code.raiseFormat({ store: table.store(), now: Date.now });
  const queued: QueuedMessage[] = [];
  const commandQueue = {
    send: async (messages: readonly QueuedMessage[]) => void queued.push(...messages),
    redeliverAfter: async () => {},
    drain: async () => {},
  };
  const finish = async (facts: object): Promise<Files> => {
    const items = (await allRecords(table.store())).map(toStored);
    void stop();
    return { "table.json": jsonLines({ ...facts, queued, items }) };
  };
  // `cairn store repair --backup-time`
  const reopen = (backupAtMs: number) => code.repair({ store: table.store(), now: Date.now }, backupAtMs);
  const storage = { ...table, commandQueue: () => commandQueue };
  return { kind: "table", storage, place: { endpoint }, reopen, finish };
}

/** Commands for `psql`, and a setting that PostgreSQL 16 and older don't know. */
const NOT_PORTABLE = /^(\\(un)?restrict |SET transaction_timeout ).*\n/gm;

export async function newPostgresStore(code: Code, url: string): Promise<NewStore> {
  const storage = await code.openPostgres({ url, setting: "the store's URL", table: "cairn" }, () => {}, Date.now);
  const finish = async (facts: object): Promise<Files> => {
    await storage.close();
    const flags = ["--inserts", "--no-owner", "--schema=cairn_service", url];
    const dump = execFileSync(join(postgresPrograms(), "pg_dump"), flags, { maxBuffer: Number.POSITIVE_INFINITY });
    return { "store.sql.gz": gzip(String(dump).replace(NOT_PORTABLE, "")), "store.json": jsonLines(facts) };
  };
  // The first step of `cairn reconcile`
  const reopen = () => code.reopenSnapshot(storage.store(), Date.now(), true);
  return { kind: "store in PostgreSQL", storage, place: { database: url }, reopen, finish };
}

/** Only `initdb` and `postgres` may be on the PATH, as links. */
export const postgresPrograms = (): string =>
  process.env.POSTGRES_BIN ||
  dirname(realpathSync(execFileSync("/bin/sh", ["-c", "command -v initdb"], { encoding: "utf8" }).trim()));

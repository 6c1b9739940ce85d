/** Serves copies of the stores that the releases wrote, with today's code and in this process. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import pg from "pg";
import { onTestFinished } from "vitest";
import { homeAt } from "../../../client/src/coordinator/home.ts";
import { runService, type Storage } from "../../../local/service.ts";
import { importTables } from "../../../local/storage/engine-files.ts";
import { connect } from "../../../local/storage/postgres/connect.ts";
import { locateStore } from "../../../local/storage/postgres/home.ts";
import { openPostgres } from "../../../local/storage/postgres/open.ts";
import { fileSources } from "../../../local/triggers/file-source.ts";
import { onDynamodb } from "../../../shared/runtime/aws.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";
import { tableIn } from "../../../shared/store/postgres/store.ts";
import { secret } from "../../api/push/support.ts";
import { client } from "../../support/http/client.ts";
import { type InProcessService, useInProcessService } from "../../support/in-process.ts";
import { type PostgresUnderTest, usePostgres } from "../../support/postgres.ts";
import { startTableEngine } from "../../support/servers/table-engine.ts";
import { fillTable, serveOldTable } from "../../support/tables/old-table.ts";
import { fixture, type Kind, type Release, since } from "./releases.ts";

/** Each store that this release or a later one wrote. */
export const copiesSince = (first: Release): readonly (readonly [Kind, Release])[] =>
  since(first).flatMap((release) => {
    const kinds: Kind[] = ["SQLite file", "table"];
    if (since("7dbf3cb1").includes(release)) kinds.push("store in PostgreSQL");
    return kinds.map((kind) => [kind, release] as const);
  });

/** Starts the servers that all kinds of stores need, for the tests of a file. */
export function useCopies() {
  const [tables, postgres] = [useInProcessService("dynamodb"), usePostgres("fsync=on")];
  const copy = (kind: Kind, release: Release, folder = ""): Promise<Copy> =>
    kind === "store in PostgreSQL"
      ? copyToPostgres(release, postgres, folder)
      : copyOf(release, kind === "table" ? tables : undefined, folder);
  return { copy, serve: (kind: Kind, release: Release) => copy(kind, release).then(serve), postgres };
}

/** Serves a copy of a release's SQLite file, or of its table in `tables`. */
export const serveCopy = (release: Release, tables?: InProcessService) => copyOf(release, tables).then(serve);

/** Serves a copy of a release's store in PostgreSQL, with that release's SQL functions. The server needs `fsync=on`. */
export const servePostgresCopy = (release: Release, postgres: PostgresUnderTest) =>
  copyToPostgres(release, postgres).then(serve);

interface Copy extends ReturnType<typeof factsOf> {
  /** The options that name it for a command. */
  readonly flags: readonly string[];
  open(): Promise<Storage & { close(): Promise<void> }>;
}

/** The clock begins two seconds after the data was written. */
function factsOf(release: Release, file: string) {
  const old = readFacts(release, file);
  let aheadMs = Date.parse(old.writtenAt) + 2_000 - Date.now();
  const wait = (seconds: number) => {
    aheadMs += seconds * 1_000;
  };
  return { old, wait, clock: () => Date.now() + aheadMs };
}

async function copyOf(release: Release, tables: InProcessService | undefined, folder = ""): Promise<Copy> {
  const facts = factsOf(release, folder + (tables ? "table.json" : "sqlite.json"));
  const data = mkdtempSync(join(tmpdir(), "cairn-upgrade-"));
  onTestFinished(() => rmSync(data, { recursive: true }));
  const path = join(data, "cairn.sqlite");
  if (tables) await serveOldTable(tables, facts.old);
  else writeFileSync(path, gunzipSync(fixture(release, `${folder}cairn.sqlite.gz`)));
  const open: Copy["open"] = async () => {
    const file = onSqlite(path, facts.clock);
    const table = tables ? onDynamodb(tables.tableName, undefined, tables.table) : {};
    return { ...file, ...table, sources: fileSources(file.queues), close: async () => file.close() };
  };
  const flags = tables ? ["--endpoint", tables.endpoint, "--table", tables.tableName] : ["--data", data];
  return { ...facts, flags, open };
}

/** A copy of a release's table in a data folder that has had replicas. The first command or service imports it. */
export async function copyToEngineFile(release: Release, folder = ""): Promise<Copy> {
  const facts = factsOf(release, `${folder}table.json`);
  const data = mkdtempSync(join(tmpdir(), "cairn-upgrade-"));
  onTestFinished(() => rmSync(data, { recursive: true }));
  const engine = await startTableEngine(data);
  await fillTable(engine.endpoint, "cairn", facts.old.items).finally(engine.stop);
  const open: Copy["open"] = async () => {
    await importTables(data);
    const file = onSqlite(join(data, "cairn.sqlite"), facts.clock);
    return { ...file, hasSnapshots: true, sources: fileSources(file.queues), close: async () => file.close() };
  };
  return { ...facts, flags: ["--data", data], open };
}

async function copyToPostgres(release: Release, { url }: PostgresUnderTest, folder = ""): Promise<Copy> {
  const facts = factsOf(release, `${folder}store.json`);
  // The dump changes the settings of its session, so it gets a connection of its own.
  const loader = new pg.Client(url);
  await loader.connect();
  const dump = gunzipSync(fixture(release, `${folder}store.sql.gz`));
  // Commands follow the clock of the database, which may be behind that of the dump.
  const makeDue = "update cairn_service.commands set visible_at = least(visible_at, now())";
  await loader.query(`drop schema if exists cairn_service cascade; ${dump}; ${makeDue}`).finally(() => loader.end());
  const place = { url, setting: "the copy's URL", table: "cairn" };
  // As `cairn database resume` does. Only stores from 0.11.0 on have a home.
  await connect(place, async (connected) => {
    const located = await locateStore(tableIn(connected.database), connected);
    if (located?.isNoted) await located.note(homeAt(located.place));
    await connected.database.close();
  });
  const open = () => openPostgres(place, () => {}, facts.clock);
  return { ...facts, flags: ["--database", url], open };
}

/** Serves the copy until `stop`, or until the test ends. Timers fire only in `runSchedule`. */
export async function serve({ old, wait, open }: Copy) {
  const storage = await open();
  const pushed: unknown[] = [];
  const push = { pushed: async ({ Records }: { Records: unknown[] }) => void pushed.push(...Records) };
  const service = await runService(storage, {
    push,
    secrets: { CAIRN_SECRET_SHOP: secret },
    scheduleSeconds: 0,
    log() {},
  });
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => (stopped ??= service.stop().then(() => storage.close()));
  onTestFinished(stop);
  const { url, runSchedule } = service;
  return { c: client(url), url, old, pushed, wait, runSchedule, store: storage.store, stop };
}

/** What a release said about its store, with the settings of its queues under today's names. */
export function readFacts(release: Release, file: string) {
  const old = JSON.parse(String(fixture(release, file)));
  // Every queue now has the defaults of a declared one, and a group waits where its consumers were warned.
  old.queues = old.queues.map(({ declared: _, warnOfGroups, ...queue }: Record<string, unknown>) => ({
    ...queue,
    ...(warnOfGroups === true && { groupsWait: true }),
  }));
  return old;
}

/** The variable that shifts the clock of a process. */
export function clockAhead(aheadMs: number): Readonly<Record<string, string>> {
  const clock = `const { now } = Date; Date.now = () => now() + ${aheadMs};`;
  return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(clock)}` };
}

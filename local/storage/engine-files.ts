/**
 * The files of the table engine and the queue engine in a data folder. The first release kept everything in them. Today only a
 * service with replicas uses the table engine, because replicas need a table's stream.
 */
import { copyFileSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { type QueueRef, queueId } from "../../shared/domain/queue.ts";
import { queues } from "../../shared/resources.ts";
import { SqliteTable } from "../../shared/store/sqlite.ts";
import { SqliteFile } from "../../shared/store/sqlite-file.ts";
import { diskFullOf } from "../../shared/store/sqlite-room.ts";
import { imagesOf } from "../../shared/store/stream.ts";
import type { CommandQueue } from "../../shared/transport/port.ts";
import { logLine } from "../log-line.ts";
import { oneLine, StartFailure } from "../start-failure.ts";
import { fileOf } from "./data-folder.ts";

const engineFile = (dataDir: string): string => join(dataDir, "table.db");

/** Takes the place of the imported file. It is no database, so an older version fails instead of serving stale messages. */
const note = "Cairn has imported this file into the *.sqlite files next to it. Older versions can't use this folder.\n";

/** Whether the engine's file has the current records of a table. */
export const isInEngine = (dataDir: string, tableName: string): boolean =>
  engineTables(dataDir).some(({ name }) => name === tableName) && !hasRecords(fileOf(dataDir, tableName));

/** Whether the engine's file is current, and a service has used it with replicas. */
export function hasReplicas(dataDir: string): boolean {
  const tables = engineTables(dataDir);
  return tables.some(({ hasStream }) => hasStream) && !tables.some(({ name }) => hasRecords(fileOf(dataDir, name)));
}

/** Moves each table of the engine to a file of its own, unless that has records, which are newer. Can be repeated after a crash. */
export async function importTables(dataDir: string): Promise<void> {
  const path = engineFile(dataDir);
  const tables = engineTables(dataDir);
  if (tables.length === 0) return;
  for (const { name } of tables.filter((table) => !hasRecords(fileOf(dataDir, table.name)))) {
    const rows = run(path, `SELECT item_json FROM "${name}"`);
    const items = imagesOf(rows.map((row) => ({ dynamodb: { NewImage: JSON.parse(String(row.item_json)) } })));
    const file = new SqliteFile(fileOf(dataDir, name));
    await new SqliteTable(file).fill(items).finally(() => file.close());
    logLine(`cairn: imported ${items.length} records from ${path} into ${fileOf(dataDir, name)}`, "info");
  }
  copyFileSync(path, `${path}.imported`);
  writeFileSync(path, note);
  logLine(`cairn: older versions can't use ${dataDir} any more; their data is kept in ${path}.imported`, "warn");
}

/** Lets the engine create its file again. */
export function removeNote(dataDir: string): void {
  if (isNote(engineFile(dataDir))) rmSync(engineFile(dataDir));
}

/** Moves the messages that wait in the queue engine's file. A crash may move them twice, which the worker notices. */
export async function importCommands(dataDir: string, tableName: string, commands: CommandQueue): Promise<void> {
  const path = join(dataDir, "queues", "fauxqs.db");
  if (!hasTable(path, "sqs_messages")) return;
  const { queueNameOf } = await import("./queues.ts");
  const waiting = "FROM sqs_messages WHERE queue_name = ? AND sent_timestamp > ?";
  const values = [queueNameOf(tableName, "commands"), Date.now() - queues.commands.retentionSeconds * 1_000];
  const rows = run(path, `SELECT * ${waiting} ORDER BY sent_timestamp, sequence_number`, ...values);
  if (rows.length === 0) return;
  await commands.send(rows.map((row) => ({ group: groupOf(row), id: String(row.message_id), body: String(row.body) })));
  run(path, `DELETE ${waiting}`, ...values);
  logLine(`cairn: imported ${rows.length} messages of the command queue from ${path}`, "info");
}

/** SQS has only a hash of the group. A session's messages need the group itself, so that its next ones stay behind them. */
function groupOf(row: Record<string, unknown>): string {
  const { session, queue } = JSON.parse(String(row.body)) as { session?: string; queue?: QueueRef };
  return session !== undefined && queue !== undefined ? `${session}#${queueId(queue)}` : String(row.message_group_id);
}

/** No version has opened the file yet. One without records is not new: older code may have used it. */
export const isNewFile = (file: string): boolean => !hasTable(file, "records");

export const hasRecords = (file: string): boolean =>
  hasTable(file, "records") && run(file, "SELECT 1 FROM records LIMIT 1").length > 0;

function engineTables(dataDir: string): readonly { readonly name: string; readonly hasStream: boolean }[] {
  if (!hasTable(engineFile(dataDir), "_tables")) return [];
  const rows = run(engineFile(dataDir), "SELECT table_name, stream_enabled FROM _tables");
  return rows.map((row) => ({ name: String(row.table_name), hasStream: Boolean(row.stream_enabled) }));
}

/** Throws if the file is damaged. */
const hasTable = (path: string, name: string): boolean =>
  existsSync(path) && !isNote(path) && run(path, "SELECT 1 FROM sqlite_master WHERE name = ?", name).length > 0;

const isNote = (path: string): boolean =>
  statSync(path, { throwIfNoEntry: false })?.size === note.length && readFileSync(path, "utf8") === note;

function run(path: string, sql: string, ...values: readonly (string | number)[]): readonly Record<string, unknown>[] {
  const database = new DatabaseSync(path, { timeout: 5_000 });
  try {
    database.exec("PRAGMA temp_store = MEMORY");
    return database.prepare(sql).all(...values);
  } catch (error) {
    const full = diskFullOf(error);
    throw new StartFailure(full ? `cannot open ${path}: ${full.message}` : `cannot read ${path}: ${oneLine(error)}`);
  } finally {
    database.close();
  }
}

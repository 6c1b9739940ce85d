/**
 * Imports the files that two engines, Dynoxide and fauxqs, have left in a data folder. The prototype kept everything in them. Up to
 * 0.11.0, a service with replicas kept its tables in Dynoxide's file. Both files are SQLite databases, so neither engine is needed.
 */
import { existsSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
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

/** Takes the place of the imported file. It is no database, so the prototype fails instead of starting an empty store. */
const note = "Cairn has imported this file into the *.sqlite files next to it. Older versions can't use this folder.\n";

/** Whether the engine's file has the current records of a table. */
export const isInEngine = (dataDir: string, tableName: string): boolean =>
  engineTables(dataDir).includes(tableName) && !hasRecords(fileOf(dataDir, tableName));

export const wasImported = (dataDir: string): boolean => isNote(engineFile(dataDir));

/** Moves each table of the engine to a file of its own, unless that has records, which are newer. Can be repeated after a crash. */
export async function importTables(dataDir: string): Promise<void> {
  const path = engineFile(dataDir);
  const tables = engineTables(dataDir);
  if (tables.length === 0) return;
  for (const name of tables.filter((table) => !hasRecords(fileOf(dataDir, table)))) {
    const rows = run(path, `SELECT item_json FROM "${name}"`);
    const items = imagesOf(rows.map((row) => ({ dynamodb: { NewImage: JSON.parse(String(row.item_json)) } })));
    const file = new SqliteFile(fileOf(dataDir, name));
    await new SqliteTable(file).fill(items).finally(() => file.close());
    logLine(`cairn: imported ${items.length} records from ${path} into ${fileOf(dataDir, name)}`, "info");
  }
  renameSync(path, `${path}.imported`);
  writeFileSync(path, note);
  logLine(`cairn: ${path}.imported is no longer used, and you can delete it`, "info");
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

function engineTables(dataDir: string): readonly string[] {
  if (!hasTable(engineFile(dataDir), "_tables")) return [];
  return run(engineFile(dataDir), "SELECT table_name FROM _tables").map((row) => String(row.table_name));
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

import { existsSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { oneMachine } from "../../shared/one-machine.ts";
import { oneLine, StartFailure } from "../start-failure.ts";
import { takeDataFolder } from "./data-folder.ts";

/** The file with the service's table and command queue. */
export interface Data {
  readonly file: string;
  readonly queues: ReturnType<typeof oneMachine>["queues"];
  close(): void;
}

/** Locks the data folder and opens the table's file. Throws `StartFailure` if that fails. */
export async function openData(dataDir: string, tableName: string): Promise<Data> {
  const release = await takeDataFolder(dataDir);
  const file = join(dataDir, `${tableName}.sqlite`);
  const opened = oneMachine(file);
  const close = () => {
    opened.close();
    release();
  };
  try {
    if (opened.isEmpty()) await opened.fill(recordsOfOldEngine(dataDir, tableName));
  } catch (error) {
    close();
    throw new StartFailure(`cannot import the records of ${join(dataDir, oldFile)}: ${oneLine(error)}`);
  }
  return { file, queues: opened.queues, close };
}

const oldFile = "table.db";

/** Version 0.1.0 used another table engine, with its own file format. */
function recordsOfOldEngine(dataDir: string, tableName: string): Parameters<ReturnType<typeof oneMachine>["fill"]>[0] {
  if (!existsSync(join(dataDir, oldFile))) return [];
  const database = new DatabaseSync(join(dataDir, oldFile), { readOnly: true });
  try {
    const tables = database.prepare("SELECT 1 FROM _tables WHERE table_name = ?").all(tableName);
    if (tables.length === 0) return [];
    const rows = database.prepare(`SELECT item_json FROM "${tableName}"`).all();
    return rows.map((row) => ({ dynamodb: { NewImage: JSON.parse(String(row.item_json)) } }));
  } finally {
    database.close();
  }
}

/** The table engine in a service's data folder, for replicas without `DYNAMODB_ENDPOINT`. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DynamoDB } from "@aws-sdk/client-dynamodb";
import type { Key } from "../../shared/records/write.ts";
import { toItem } from "../../shared/store/requests.ts";
import { SqliteStore, SqliteTable } from "../../shared/store/sqlite.ts";
import { SqliteFile } from "../../shared/store/sqlite-file.ts";
import { logLine } from "../log-line.ts";
import { StartFailure } from "../start-failure.ts";
import { fileOf, tryLock } from "./data-folder.ts";
import { hasRecords, removeNote } from "./engine-files.ts";
import { ensureTable } from "./table.ts";
import { type Engine, startTableEngine } from "./table-engine.ts";

const endpointFile = (dataDir: string): string => join(dataDir, "table-engine.url");

/** Starts the engine in a folder that the caller has locked, and moves the records of these tables from their files to it. */
export async function startOwnEngine(dataDir: string, tableNames: readonly string[]): Promise<Engine> {
  removeNote(dataDir);
  const engine = await startTableEngine(dataDir);
  writeFileSync(endpointFile(dataDir), engine.endpoint, { mode: 0o600 });
  for (const name of tableNames) await moveRecords(fileOf(dataDir, name), engine.endpoint, name);
  return engine;
}

/** For a command: the endpoint of the running service's engine, or of one that ends with this process. */
export async function reachOwnEngine(dataDir: string): Promise<string> {
  const lock = tryLock(dataDir);
  if (lock === undefined) {
    if (existsSync(endpointFile(dataDir))) return readFileSync(endpointFile(dataDir), "utf8");
    throw new StartFailure(`another process of Cairn is using the data folder ${dataDir}: stop it first`);
  }
  process.once("exit", () => lock.close());
  const engine = await startOwnEngine(dataDir, []);
  engine.unref?.();
  return engine.endpoint;
}

/** The file stays the valid copy until its records are deleted, so a crash loses nothing. */
async function moveRecords(path: string, endpoint: string, TableName: string): Promise<void> {
  if (!hasRecords(path)) return;
  await ensureTable(endpoint, TableName);
  const client = new DynamoDB({ endpoint });
  const file = new SqliteFile(path);
  try {
    const table = new SqliteTable(file);
    const store = new SqliteStore(table);
    let after: Key | undefined;
    do {
      const { items, next } = await store.scan(after);
      for (const item of items) await client.putItem({ TableName, Item: toItem(item) });
      after = next;
    } while (after !== undefined);
    await table.clear();
  } finally {
    file.close();
    client.destroy();
  }
  logLine(`cairn: moved the records of ${path} to the table engine, which replicas need`, "info");
}

import { oneMachine } from "../../shared/one-machine.ts";
import type { Settings } from "../settings.ts";
import { fileOf, takeDataFolder } from "./data-folder.ts";
import { hasReplicas, importCommands, importTables } from "./engine-files.ts";
import { startOwnEngine } from "./own-engine.ts";
import { type Engine, findBinary } from "./table-engine.ts";

/** The file with the service's table and command queue. */
export interface Data {
  readonly file: string;
  readonly queues: ReturnType<typeof oneMachine>["queues"];
  /** Set if the table is in the folder's table engine. */
  readonly endpoint: string | undefined;
  close(): Promise<void>;
}

/** Locks the data folder and opens the table's file. Throws `StartFailure` if that fails. */
export async function openData(settings: Settings): Promise<Data> {
  const { dataDir, tableName } = settings;
  const release = await takeDataFolder(dataDir, tableName);
  const engine = settings.dynamodbEndpoint === undefined ? await placeTables(settings) : undefined;
  const file = fileOf(dataDir, tableName);
  const opened = oneMachine(file);
  if (settings.sqsEndpoint === undefined) await importCommands(dataDir, tableName, opened.queues.commands);
  const close = async () => {
    await engine?.stop();
    opened.close();
    release();
  };
  return { file, queues: opened.queues, endpoint: engine?.endpoint, close };
}

/** The tables of a folder are in files until a service has replicas. From then on they are in the table engine. */
async function placeTables({ dataDir, tableName, replicas }: Settings): Promise<Engine | undefined> {
  // Without an engine, the start fails before it has changed the folder.
  if (replicas.length > 0) findBinary();
  if (!hasReplicas(dataDir)) {
    await importTables(dataDir);
    if (replicas.length === 0) return undefined;
  }
  const ownReplicas = replicas.filter(({ endpoint }) => endpoint === undefined);
  return startOwnEngine(dataDir, [tableName, ...ownReplicas.map((replica) => replica.tableName)]);
}

import { dataDirOf } from "../../local/as-typed.ts";
import { fileOf, refuseForeignLog } from "../../local/storage/data-folder.ts";
import { isInEngine } from "../../local/storage/engine-files.ts";
import { Failure } from "../failure.ts";
import { tableOf } from "../store/place.ts";

/** Options of the command line; the environment provides missing ones. */
export interface FolderWanted {
  readonly data?: string;
  readonly database?: string;
  readonly table?: string;
}

export interface Folder {
  readonly dataDir: string;
  readonly table: string;
  /** Has the table and the command queue. It may not exist. */
  readonly file: string;
}

/** Throws `Failure` if the service keeps its table elsewhere: it then has such a file, too, but without the messages. */
export function folderOf(wanted: FolderWanted): Folder {
  const dataDir = dataDirOf(wanted.data || process.env.CAIRN_DATA);
  const table = tableOf(wanted.table);
  if (process.env.DYNAMODB_ENDPOINT?.trim() && !wanted.data) {
    throw new Failure([
      "DYNAMODB_ENDPOINT is set, so the table is not in a data folder: use the backups of DynamoDB, or name a folder with --data",
    ]);
  }
  const file = fileOf(dataDir, table);
  refuseForeignLog(file);
  if (isInEngine(dataDir, table)) {
    throw new Failure([
      `the table ${table} is still in table.db, where an earlier release kept it: start Cairn on ${dataDir} once to import it, or stop the service and copy the whole folder`,
    ]);
  }
  return { dataDir, table, file };
}

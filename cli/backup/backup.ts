import { existsSync, lstatSync, realpathSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { pathAsMeant } from "../../local/as-typed.ts";
import { hasRecords } from "../../local/storage/engine-files.ts";
import { loadFormat } from "../../shared/broker/base/format.ts";
import { newestChangeOf } from "../../shared/broker/restore/after-snapshot.ts";
import { loadRestore } from "../../shared/broker/restore/backup-time.ts";
import { backupAt, estimateBackup } from "../../shared/domain/restore.ts";
import { setRestore } from "../../shared/records/store.ts";
import type { ScannableStore } from "../../shared/store/port.ts";
import { databaseOf } from "../database.ts";
import { Failure } from "../failure.ts";
import { print, printableLine } from "../output.ts";
import { changing, copyDatabase, explaining } from "./copy.ts";
import { type Folder, type FolderWanted, folderOf } from "./folder.ts";

export const backUp = (name: string, wanted: FolderWanted, mayReplace: boolean): Promise<void> =>
  explaining(`cannot back up to ${name}`, async () => {
    const database = databaseOf(wanted);
    if (database !== undefined) {
      throw new Failure([
        `${database.setting} names a store in PostgreSQL: back it up with pg_dump, in one dump with the application's tables if they share the database. Its schema is ${database.table}_service`,
      ]);
    }
    const folder = folderOf(wanted);
    const target = resolve(pathAsMeant(name));
    checkSource(folder);
    checkTarget(target, folder, mayReplace);
    const begunAtMs = Date.now();
    await copyDatabase(folder.file, target, async (copy) => {
      if (hasRecords(copy)) await changing(copy, (store) => noteTime(store, begunAtMs));
      // Again, because the copy takes a while.
      checkTarget(target, folder, mayReplace);
    });
    print(
      `backed up ${printableLine(folder.file)} to ${printableLine(target)} (${statSync(target).size.toLocaleString("en")} bytes)\n`,
    );
    if (!hasRecords(target)) {
      process.stderr.write("cairn: warning: the backup is empty: the service is new, or keeps its table in DynamoDB\n");
    }
  });

/**
 * Notes the time in the copy, because a file's own time changes when it is copied. A backup that was copied back, and that no service has
 * worked in yet, keeps its time. With a later one, `cairn reconcile` would skip the transactions in between.
 */
async function noteTime(store: ScannableStore, begunAtMs: number): Promise<void> {
  await loadFormat(store);
  const known = await loadRestore(store);
  if (known?.restoredAtMs === null && known.isExact && estimateBackup(known, await newestChangeOf(store)).isExact)
    return;
  await store.commit([setRestore(backupAt(begunAtMs))]);
}

function checkSource({ dataDir, table, file }: Folder): void {
  if (statSync(dataDir, { throwIfNoEntry: false }) === undefined) {
    throw new Failure([
      `there is no folder ${dataDir}: name the service's data folder with --data or CAIRN_DATA. If it was deleted, a service that still runs loses all jobs when it stops`,
    ]);
  }
  // Not `existsSync`, which would call a folder of another user empty.
  if (statSync(file, { throwIfNoEntry: false }) === undefined) {
    throw new Failure([
      `there is no table ${table} in ${dataDir}: name the service's data folder with --data or CAIRN_DATA`,
    ]);
  }
}

function checkTarget(target: string, { dataDir, file }: Folder, mayReplace: boolean): void {
  const found = lstatSync(target, { throwIfNoEntry: false });
  if (found?.isFile() === false) throw new Failure([`${target} is not a regular file: give the name of a new file`]);
  if (!existsSync(dirname(target))) throw new Failure([`there is no folder ${dirname(target)}: create it first`]);
  if ([realpathSync(dataDir), dirname(realpathSync(file))].includes(realpathSync(dirname(target)))) {
    throw new Failure([`${target} is in the data folder: choose another folder, if possible on another disk`]);
  }
  // SQLite would apply that log to the backup.
  if (existsSync(`${target}-wal`)) {
    throw new Failure([`${target}-wal shows that a database of this name is in use: choose another name`]);
  }
  if (found !== undefined && !mayReplace) {
    throw new Failure([`${target} exists: choose another name, or add --force to replace it`]);
  }
}

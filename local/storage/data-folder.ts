import {
  chmodSync,
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { setTimeout as sleep } from "node:timers/promises";
import { StartFailure } from "../start-failure.ts";

/** A service that was just killed may still hold its lock for this time. */
const lockTimeoutMs = 1_500;

/**
 * Creates and locks the folder. SQLite holds a file lock, which the operating system releases when the process ends, also after
 * `kill -9`. The returned function releases it. Throws `StartFailure` if the folder is in use or not writable.
 */
export async function takeDataFolder(path: string, tableName: string): Promise<() => void> {
  try {
    makePrivateFolder(path, tableName);
  } catch (error) {
    throw unwritable(path, error);
  }
  const untilMs = performance.now() + lockTimeoutMs;
  for (;;) {
    const lock = tryLock(path);
    if (lock !== undefined) return () => lock.close();
    if (performance.now() > untilMs) {
      throw new StartFailure(
        `Cairn is already running on the data folder ${path}: stop it, or set CAIRN_DATA and PORT to start a second one`,
      );
    }
    await sleep(50);
  }
}

/** The file with a table and its command queue. */
export const fileOf = (dataDir: string, tableName: string): string => join(dataDir, `${tableName}.sqlite`);

/**
 * Throws `StartFailure` if a backup was copied over the file of a killed service. SQLite would apply the log that is left, and corrupt the
 * backup. A file that has a log of its own has a 2 in byte 18. Call this before the file is opened, because it ends this process's locks.
 */
export function refuseForeignLog(file: string): void {
  if (!existsSync(file) || !statSync(`${file}-wal`, { throwIfNoEntry: false })?.size) return;
  const version = Buffer.alloc(1);
  const descriptor = openSync(file, "r");
  readSync(descriptor, version, { position: 18 });
  closeSync(descriptor);
  if (version[0] !== 1) return;
  throw new StartFailure(
    `${file}-wal is the log of another file, and would corrupt the backup that has replaced it: move the folder away, and run \`cairn restore\``,
  );
}

/**
 * Creates the folder if it is missing. Other users get no access to Cairn's files, because they contain messages. The umask
 * does the same for files that this process and its children create later.
 */
export function makePrivateFolder(path: string, tableName = "cairn"): void {
  process.umask(0o077);
  makeFolder(path);
  // A folder with another name may have files of the user's, which git must still see.
  const isDefault = basename(path) === ".cairn";
  if (isDefault) hideFromGit(path);
  const queues = join(path, "queues");
  const hasQueues = existsSync(join(queues, "fauxqs.db"));
  if (hasQueues) protect(queues, (name) => name === "fauxqs.db");
  const others = [`${tableName}.sqlite`, hasQueues && "queues", isDefault && ".gitignore"];
  protect(path, (name) => ownFile.test(name) || others.includes(name));
}

/** The default folder lies in the user's project, where `git add .` would commit its messages. */
function hideFromGit(folder: string): void {
  const file = join(folder, ".gitignore");
  try {
    if (!statSync(file, { throwIfNoEntry: false })?.size) writeFileSync(file, "*\n");
  } catch {
    // The service must start on a full disk, too. The next start tries again.
  }
}

const ownFile = /^(lock\.db|table\.db(\.imported)?|table-engine\.(pid|url)|replica-.+\.json)$/;

/** A folder keeps its mode if it has other files, or the sticky bit of a folder that all users share. */
function protect(folder: string, isOwn: (name: string) => boolean): void {
  const names = readdirSync(folder);
  const own = names.filter((name) => isOwn(name.replace(/-(wal|shm|journal)$/, "")));
  for (const name of own) removeAccess(join(folder, name));
  if (own.length === names.length && (statSync(folder).mode & 0o1000) === 0) removeAccess(folder);
}

function removeAccess(path: string): void {
  const found = statSync(path, { throwIfNoEntry: false });
  const isOwn = found?.uid === process.getuid?.();
  if (found !== undefined && isOwn && (found.mode & 0o077) !== 0) chmodSync(path, found.mode & 0o700);
}

/** Not mkdir's `recursive`: in file systems such as /proc, which report "no such folder" on creation, that never ends. */
function makeFolder(path: string): void {
  if (existsSync(path)) {
    if (!statSync(path).isDirectory()) throw new Error("it is a file");
    return;
  }
  // A missing drive of Windows is its own parent.
  if (dirname(path) !== path) makeFolder(dirname(path));
  try {
    mkdirSync(path);
  } catch (error) {
    // A concurrent start may have created it.
    if (!existsSync(path)) throw error;
  }
}

/** The lock, or undefined if another process holds it. */
export function tryLock(path: string): DatabaseSync | undefined {
  let database: DatabaseSync | undefined;
  try {
    database = new DatabaseSync(join(path, "lock.db"), { timeout: 0 });
    // Without a journal, the lock needs no room on the disk.
    database.exec("PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE");
    return database;
  } catch (error) {
    database?.close();
    if (error instanceof Error && /database is locked/.test(error.message)) return undefined;
    throw unwritable(path, error);
  }
}

function unwritable(path: string, error: unknown): StartFailure {
  const reason = error instanceof Error ? error.message.replace(/, mkdir .*/, "") : String(error);
  return new StartFailure(`cannot write to the data folder ${path} (CAIRN_DATA): ${reason}`);
}

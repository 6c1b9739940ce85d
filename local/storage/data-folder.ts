import { chmodSync, existsSync, mkdirSync, readdirSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { setTimeout as sleep } from "node:timers/promises";
import { StartFailure } from "../start-failure.ts";

/** A service that was just killed may still hold its lock for this time. */
const lockTimeoutMs = 1_500;

/**
 * Creates and locks the folder. SQLite holds a file lock, which the operating system releases when the process ends, also after
 * `kill -9`. The returned function releases it. Throws `StartFailure` if the folder is in use or not writable.
 */
export async function takeDataFolder(path: string): Promise<() => void> {
  try {
    makePrivateFolder(path);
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

/**
 * Creates the folder if it is missing. Other users get no access to it and its files, because they contain messages. The umask
 * does the same for files that this process and its children create later.
 */
export function makePrivateFolder(path: string): void {
  process.umask(0o077);
  makeFolder(path);
  // The sticky bit marks a folder that all users share, such as /tmp. Its mode must not change.
  if ((statSync(path).mode & 0o1000) !== 0) return;
  for (const folder of [path, join(path, "queues")].filter(existsSync)) {
    removeAccess(folder);
    for (const entry of readdirSync(folder, { withFileTypes: true })) {
      if (entry.isFile()) removeAccess(join(folder, entry.name));
    }
  }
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
  makeFolder(dirname(path));
  try {
    mkdirSync(path);
  } catch (error) {
    // A concurrent start may have created it.
    if (!existsSync(path)) throw error;
  }
}

/** The lock, or undefined if another process holds it. */
function tryLock(path: string): DatabaseSync | undefined {
  let database: DatabaseSync | undefined;
  try {
    database = new DatabaseSync(join(path, "lock.db"), { timeout: 0 });
    database.exec("BEGIN EXCLUSIVE");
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

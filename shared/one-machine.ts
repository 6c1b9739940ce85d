/** The table and the command queue of a service on one machine, in one SQLite file that only this process serves. */
import { SqliteStore, SqliteTable } from "./store/sqlite.ts";
import { SqliteFile } from "./store/sqlite-file.ts";
import { SqliteQueue } from "./transport/sqlite.ts";

/** How often expired records are deleted. */
const EXPIRE_EVERY_MS = 60_000;

const open = (path: string) => {
  const file = new SqliteFile(path);
  const table = new SqliteTable(file);
  const expiring = setInterval(() => void table.expire(Date.now()), EXPIRE_EVERY_MS).unref();
  return {
    openTable: () => new SqliteStore(table),
    queues: {
      commands: new SqliteQueue(file, "commands"),
      "failed-commands": new SqliteQueue(file, "failed-commands"),
    },
    close: () => {
      clearInterval(expiring);
      file.close();
    },
  };
};

let opened: ReturnType<typeof open> | undefined;

export const oneMachine = (path: string): ReturnType<typeof open> => {
  opened ??= open(path);
  return opened;
};

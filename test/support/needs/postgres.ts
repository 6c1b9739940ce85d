import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { filesThatReach } from "./reach.ts";

const isOnPath = (program: string): boolean =>
  (process.env.PATH ?? "").split(delimiter).some((folder) => existsSync(join(folder, program)));

/** A package of client tools may have `initdb` without the server. Windows' `.exe` files don't count, because a Unix shell starts the server. */
export const hasPostgres = (): boolean => ["initdb", "postgres"].every(isOnPath);

export const hasPgbouncer = (): boolean => isOnPath("pgbouncer");

export const filesThatNeedPostgres = (): readonly string[] => filesThatReach("test/support/servers/postgres.ts");

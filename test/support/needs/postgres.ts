import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { filesThatReach } from "./reach.ts";

const isOnPath = (program: string): boolean =>
  (process.env.PATH ?? "").split(delimiter).some((folder) => existsSync(join(folder, program)));

export const hasPostgres = (): boolean => isOnPath("initdb");

export const hasPgbouncer = (): boolean => isOnPath("pgbouncer");

export const filesThatNeedPostgres = (): readonly string[] => filesThatReach("test/support/servers/postgres.ts");

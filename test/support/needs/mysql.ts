import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { filesThatReach } from "./reach.ts";

export type Flavour = "mariadb" | "mysql";

/** `.ci/run` installs both. */
export const howToInstall: Record<Flavour, string> = {
  mariadb: "apt-get install mariadb-server-core mariadb-client-core",
  mysql: "micromamba create --prefix /opt/mysql --channel conda-forge mysql-server, and set MYSQL_BIN=/opt/mysql/bin",
};

/** MySQL is not looked for on the PATH, where `mysqld` may be a link to MariaDB. */
export function serverProgramOf(flavour: Flavour): string | undefined {
  const { MYSQL_BIN, PATH = "" } = process.env;
  if (flavour === "mysql") return MYSQL_BIN ? [join(MYSQL_BIN, "mysqld")].find(existsSync) : undefined;
  return [...PATH.split(delimiter), "/usr/sbin"].map((folder) => join(folder, "mariadbd")).find(existsSync);
}

const both: readonly Flavour[] = ["mariadb", "mysql"];

/** In CI nothing counts as missing, so that its tests fail there. */
export const missingFlavours = process.env.CI ? [] : both.filter((flavour) => serverProgramOf(flavour) === undefined);

/** The servers to test on, for `describe.each`. */
export const flavours = both.filter((flavour) => !missingFlavours.includes(flavour));

/** The client's suite needs these servers only where `CLIENT_DATABASE` names one. */
export const filesThatNeedMysql = (): readonly string[] =>
  filesThatReach("test/support/servers/mysql.ts", "test/client/support/sql/mysql-server.ts");

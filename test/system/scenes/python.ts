/** The commands of the workers for Python, which use the package in `python/` without installing it. */
import { delimiter, join } from "node:path";
import { byDialect, databaseName } from "../../client/support/sql/database.ts";
import { type Python, programOf } from "../../support/needs/python.ts";
import type { Command } from "./stage.ts";

const PYTHONPATH = ["../../../python", "workers"].map((folder) => join(import.meta.dirname, folder)).join(delimiter);

const commandOf = (library: string, python: Python, env = {}): Command => ({
  name: `${library} (${python})`,
  program: programOf(python),
  args: ["-B", "-m", "cairn", `with_${library.toLowerCase()}:app`],
  env: { PYTHONPATH, ...env },
});

/** The mysqlclient of conda-forge lacks the plugin with which MariaDB's users log in. */
export const mysqlDriverOf = (python: Python): string =>
  databaseName === "mariadb" && python !== "debian" ? "pymysql" : "mysqldb";

export const django = (python: Python): Command => commandOf("Django", python, { DRIVER: mysqlDriverOf(python) });

export const psycopg = (python: Python): Command => commandOf("psycopg", python);

export const sqlalchemy = (python: Python, driver: string): Command =>
  commandOf("SQLAlchemy", python, { DRIVER: `${byDialect({ postgres: "postgresql", mysql: "mysql" })}+${driver}` });

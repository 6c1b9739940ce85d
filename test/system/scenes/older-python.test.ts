// tags: nightly needs-python needs-pythons nightly-on-mariadb nightly-on-mysql
/** Each scene with one of the older versions of Django, and with one of those of SQLAlchemy or psycopg. */
import { useSideBySide } from "../../client/support/side-by-side.ts";
import { isPostgres } from "../../client/support/sql/database.ts";
import { useSqlServer } from "../../client/support/sql/server.ts";
import { dealtTo, play } from "./play.ts";
import { django, mysqlDriverOf, psycopg, sqlalchemy } from "./python.ts";
import { scenes } from "./scenes.ts";

useSideBySide();
const server = useSqlServer();

// The oldest Python has no driver for MySQL.
const djangos = [django("lts"), django("debian"), ...(isPostgres ? [django("oldest")] : [])];
const others = isPostgres
  ? [sqlalchemy("lts", "psycopg"), sqlalchemy("debian", "psycopg2"), sqlalchemy("oldest", "psycopg2"), psycopg("lts")]
  : [sqlalchemy("lts", mysqlDriverOf("lts")), sqlalchemy("debian", "mysqldb")];

play([...dealtTo(djangos, scenes), ...dealtTo(others, scenes)], server);

// tags: slow needs-time needs-pythons on-mariadb nightly-on-mysql
/** The scenes, with the Python package on the newest version of each library. */
import { useSideBySide } from "../../client/support/side-by-side.ts";
import { isPostgres } from "../../client/support/sql/database.ts";
import { useSqlServer } from "../../client/support/sql/server.ts";
import { isFull, sampleOf } from "../../support/suite/size.ts";
import { allWith, dealtTo, play } from "./play.ts";
import { django, psycopg, sqlalchemy } from "./python.ts";
import { scenes } from "./scenes.ts";

useSideBySide();
const server = useSqlServer();

const workers = [
  django("newest"),
  sqlalchemy("newest", isPostgres ? "psycopg" : "pymysql"),
  ...(isPostgres ? [psycopg("newest")] : []),
];

const kills = scenes.filter(({ name }) => name.startsWith("kills:"));
const others = scenes.filter((scene) => !kills.includes(scene));
// The gate plays each kill on both databases, and each other scene on one of them.
const onMariadb = sampleOf(others, 8);
const ofGate = dealtTo(workers, [...kills, ...others.filter((scene) => onMariadb.includes(scene) !== isPostgres)]);

play(isFull ? workers.flatMap((worker) => allWith(worker, scenes)) : ofGate, server);

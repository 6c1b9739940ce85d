/**
 * A database that is dropped and created again has a new id. Cairn would report the relay of the old id as silent for ever, so the
 * relay makes Cairn forget that id.
 *
 * Missing tables don't prove that the old outbox is gone. The address may now lead to another server, or someone may have renamed the
 * old database, and its rows would then wait unnoticed. So the relay notes PostgreSQL's own numbers for the database and its outbox, and
 * forgets the id only if the same run of the server no longer has them. MySQL has no such numbers for an ordinary user.
 * Without that proof, the relay only logs the command. To forget an id, `cairn relay` needs the scope `operate`.
 */
import type { Cairn } from "../../client/src/cairn.ts";
import { digestOf } from "../../shared/telemetry/database-ids.ts";
import type { Log } from "../../shared/telemetry/log.ts";
import type { Kind } from "../database-url.ts";
import type { Pool, Relayed } from "./databases.ts";

export interface Resets {
  /** Call it after each opening of the database. It never rejects. */
  noteOpened(db: Relayed, log: Log): Promise<void>;
  /** Call it before the relay closes a database whose tables are missing. */
  noteLost(db: Relayed): void;
}

interface Place {
  readonly serverStart: string;
  readonly database: string;
  /** Those of all schemas, with commas between them. */
  readonly outboxes: string;
}

interface Opened {
  readonly id: string | undefined;
  readonly place: Place | undefined;
}

export function resetsOf({ connection }: Cairn, pool: Pool, kind: Kind): Resets {
  let opened: Opened | undefined;
  let lost: Promise<Opened> | undefined;

  const forget = async (digest: string, place: Place | undefined): Promise<boolean> => {
    if (place === undefined || !(await isGone(pool, place))) return false;
    await connection.call("DELETE", `/outboxes/${digest}`, { retryForMs: 0 });
    return true;
  };

  return {
    noteLost(db) {
      const before = opened;
      // If the id has changed since the opening, the place may be that of another database.
      lost = idOf(db).then((id) => ({ id, place: (before?.id ?? id) === id ? before?.place : undefined }));
    },
    async noteOpened(db, log) {
      const former = await lost;
      lost = undefined;
      const place = kind === "postgres" ? await placeOf(pool).catch(() => undefined) : undefined;
      const id = await idOf(db);
      opened = { id, place };
      // A backup that was restored has the old id.
      if (former?.id === undefined || id === undefined || id === former.id) return;
      const digest = digestOf(former.id);
      if (await forget(digest, former.place).catch(() => false))
        log(`the database was reset, so Cairn has forgotten its former outbox (${digest})`, "info");
      else log(`the database has a new id. If its former outbox is gone, run \`cairn relay forget ${digest}\``, "warn");
    },
  };
}

/** A copy has no id to speak for, and neither has a database that has not reached Cairn. */
const idOf = (db: Relayed): Promise<string | undefined> => db.databaseId().catch(() => undefined);

const SERVER_START = "extract(epoch from pg_postmaster_start_time())::text";

async function placeOf(pool: Pool): Promise<Place> {
  const [row] = await pool.rows(`select ${SERVER_START} as start, oid::text as database,
    (select string_agg(oid::text, ',') from pg_class where relname = 'cairn_outbox') as outboxes
    from pg_database where datname = current_database()`);
  return { serverStart: String(row?.start), database: String(row?.database), outboxes: String(row?.outboxes) };
}

/** Only a database's own connection sees its tables. */
async function isGone(pool: Pool, { serverStart, database, outboxes }: Place): Promise<boolean> {
  const [row] = await pool.rows(`select ${SERVER_START} = '${serverStart}' and not exists (
    select from pg_database where oid = ${database}
    and (datname <> current_database() or exists (select from pg_class where oid in (${outboxes})))
  ) as gone`);
  return row?.gone === true;
}

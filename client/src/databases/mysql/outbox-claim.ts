/**
 * The transaction in which a hand-over claims its rows on MySQL. `../sql/claim-rules.ts` has its rules and its terms. It takes several
 * statements, because MariaDB has no lateral join, and neither server has `update … returning`.
 *
 * Each statement sees newer rows than the one before. So the order rests only on the one that judges the locked rows, which relies on no
 * list of lanes, and on reading the open branches last.
 */
import type { Claim, Glance, Wanted } from "../../outbox/port.ts";
import { idsOf, type Row, TOO_LARGE } from "../../outbox/rows.ts";
import { BYTES_PER_CALL } from "../../sending/limits.ts";
import { CLAIM_SECONDS, FITTING, KEPT } from "../sql/claim-rules.ts";
import type { Origins } from "./origins.ts";
import type { Query, Result } from "./pool.ts";
import { DESTINATION, type Names } from "./tables.ts";
import { literal, updateByIds } from "./text.ts";

const BY_LANE = "force index (cairn_outbox_lanes)";
const IS_FREE = "coalesce(claimed_until < utc_timestamp(6), true)";
/** Neither server reliably skips from one lane to the next. So a statement reads so many entries of the index, and the next one skips. */
const PAGE_ROWS = 500;

const TEXTS = { queue: "queue", exchange: "exchange", key: "routing_key", body: "body", options: "options" };
const SIZE = [...Object.values(TEXTS), "bytes"].map((column) => `coalesce(length(${column}), 0)`).join(" + ");

/** MySQL fails at JSON that is nested a hundred times. Valid options have two brackets, and perhaps more in their strings. */
const bracketsIn = (text: string): string => `length(${text}) - length(replace(replace(${text}, '[', ''), '{', ''))`;
/** It also fails a search that takes too many steps. So this one reads each character once, and only the length that valid options can have. */
const OUTSIDE_STRINGS = `regexp_replace(if(length(options) < 60000, options, null), ${literal(String.raw`"([^"\\]++|\\.)*+"?`)}, '')`;
const IS_READABLE = `if(${bracketsIn("options")} < 30 or ${bracketsIn(OUTSIDE_STRINGS)} < 30, json_valid(options), false)`;

/** Only a short value can get an index in a temporary table. Names that begin alike for so long just have a common order. */
const option = (name: string): string =>
  `case when not ${IS_READABLE} then null when json_type(json_extract(options, '$.${name}')) <> 'NULL'
        then left(cast(json_unquote(json_extract(options, '$.${name}')) as binary), 500) end`;
/** A key is the default of a group, but holds nothing back from a row that is set aside. */
const GROUP = `coalesce(${option("group")}, case when set_aside is null then ${option("key")} end)`;

export const ageOf = (time: string): string => `timestampdiff(microsecond, ${time}, utc_timestamp(6)) / 1e6`;

export const glanceSql = ({ outbox, outboxLock }: Names): string =>
  `(select max(id) from ${outbox}) as newest, (select store_id from ${outboxLock} where id = 1) as owner,
   (select last_gtrid from ${outboxLock} where id = 1) as gtrids`;

export const glanceIn = ({ rows: [row] }: Result): Glance => ({
  owner: row?.owner ?? undefined,
  newestId: BigInt(row?.newest ?? 0),
  gtrids: row?.gtrids?.split(",") ?? [],
});

interface Lane {
  readonly name: string;
  /** The name as an SQL literal. */
  readonly value: string;
  readonly isRoute: boolean;
  readonly isOpen: boolean;
}

export interface ClaimParts {
  readonly query: Query;
  readonly names: Names;
  readonly origins: Origins;
  /** Sets the rows aside that belong to another store, and returns the others. */
  withoutOthers(rows: Result["rows"]): Promise<Result["rows"]>;
}

export const claimRows = async (parts: ClaimParts, wanted: Wanted): Promise<Claim> => {
  const { query, names } = parts;
  const { glance, lanes } = await findLanes(parts, wanted);
  const open = glance.owner === wanted.storeId ? lanes.filter(({ isOpen }) => isOpen) : [];
  const hasSetAside = lanes.some(({ name }) => name === "");
  const nothing = { ...glance, hasSetAside, rows: [], stamp: "", nextIds: new Map(), hasMore: false, isCut: false };
  if (open.length === 0) return nothing;
  const firstRows = firstRowsOf(parts, lanes);
  const share = Math.ceil(wanted.most / open.length);
  const { rows: locked } = await query(
    `${firstRows(() => IS_FREE, share)}
     select own.id, hex(lane) as lane, hex(${GROUP}) as grp, queue is null as route
     from (select id from firsts order by row_number() over (partition by lane order by id), id limit ${wanted.most}) as wanted
     straight_join ${names.outbox} as own force index (primary)
     where own.id = wanted.id and set_aside is null and ${IS_FREE} order by own.id for update skip locked`,
  );
  const kept = locked.length > 0 ? await readKept(parts, locked) : [];
  const rows = (await parts.withoutOthers(kept)) as unknown as readonly (Row & { readonly created_at: string })[];
  const until = `claimed_until = utc_timestamp(6) + interval ${CLAIM_SECONDS} second`;
  if (rows.length > 0) await query(updateByIds(names.outbox, idsOf(rows), until));
  const isLeft = ({ name }: Lane): string =>
    `id not in (${[0, ...idsOf(rows.filter((row) => row.destination === name))]})`;
  const left = await query(
    `${firstRows(isLeft, 1)} select ${glanceSql(names)}, firsts.* from (select 1) as one left join firsts on true`,
  );
  const isCut = Number(kept[0]?.fit_count) < locked.length;
  const shares = [...Map.groupBy(locked, ({ lane }) => lane).values()];
  const isFull = locked.length === wanted.most || shares.some((own) => own.length === share);
  const times = rows.map((row) => row.created_at).toSorted();
  return {
    ...nothing,
    rows,
    gtrids: glanceIn(left).gtrids,
    stamp: String(times.at(-1)),
    nextIds: new Map(left.rows.flatMap(({ lane, id }) => (id ? [[String(lane), BigInt(id)]] : []))),
    hasMore: kept.length > 0 && (isCut || isFull),
    isCut,
  };
};

const findLanes = async (
  { query, names }: ClaimParts,
  { except = [], only }: Wanted,
): Promise<{ glance: Glance; lanes: Lane[] }> => {
  const lanes: Lane[] = [];
  for (let glance: Glance | undefined; ;) {
    const after = lanes.length > 0 ? `where lane > ${lanes.at(-1)?.value}` : "";
    const page = `select lane from ${names.outbox} ${BY_LANE} ${after} order by lane limit ${PAGE_ROWS}`;
    const result = await query(
      `select ${glanceSql(names)}, found.* from (select 1) as one
       left join (select hex(lane) as hex, count(*) as count from (${page}) as page group by lane) as found on true order by hex`,
    );
    glance ??= glanceIn(result);
    for (const { hex } of result.rows) {
      if (typeof hex !== "string") continue;
      const name = Buffer.from(hex, "hex").toString();
      const isOpen = name !== "" && name === (only ?? name) && !except.includes(name);
      lanes.push({ name, value: `x'${hex}'`, isRoute: name !== "" && !name.startsWith("queue "), isOpen });
    }
    if (result.rows.reduce((sum, { count }) => sum + Number(count), 0) < PAGE_ROWS) return { glance, lanes };
  }
};

/** Returns a function that defines `firsts (id, lane)`: for each open lane, its first rows that meet a condition and are not stuck. */
const firstRowsOf = ({ names: { outbox }, origins }: ClaimParts, lanes: readonly Lane[]) => {
  const open = lanes.filter(({ isOpen }) => isOpen);
  const routes = open.filter(({ isRoute }) => isRoute);
  const closed = lanes.filter(({ isOpen, name }) => !isOpen && (routes.length > 0 || !name.startsWith("queue ")));
  const groupsIn = (some: readonly Lane[], condition: string): string =>
    `select ${GROUP} as grp, if(queue is null, null, ${DESTINATION}) as target, min(id) as first_id from ${outbox} as own ${BY_LANE}
     where lane in (${["null", ...some.map(({ value }) => value)]}) and ${condition} group by 1, 2`;
  const follows = (rows: string, condition = "true"): string =>
    `exists (select 1 from ${rows} where grp = ${GROUP} and first_id < own.id and ${condition})`;
  const stuck = `closed as (${groupsIn(closed, origins.mayBeOwn)}),
                 stuck as (select * from closed union all ${groupsIn(routes, follows("closed"))}),`;
  return (condition: (lane: Lane) => string, most: number): string => {
    const selects = open.map((lane) => {
      const isStuck =
        closed.length > 0 && follows("stuck", lane.isRoute ? "true" : `coalesce(target = ${lane.value}, true)`);
      return `(select id, lane from ${outbox} as own ${BY_LANE}
               where lane = ${lane.value} and ${condition(lane)} and not ${isStuck} order by id limit ${most})`;
    });
    return `with ${closed.length > 0 ? stuck : ""} firsts as (${selects.join(" union all ")})`;
  };
};

/** Reads those of the locked rows that fit, and that no earlier row holds up. All lanes but those of queues sort before `queue`. */
const readKept = async (
  { query, names: { outbox }, origins }: ClaimParts,
  locked: Result["rows"],
): Promise<Result["rows"]> => {
  const grouped = locked.filter(({ grp }) => grp !== null);
  const lastOfLanes = new Map(grouped.map((row) => [row.lane, row]));
  const mayPrecede = [...lastOfLanes.values()].map(({ id, lane, route }) =>
    route === "1" ? `id < ${id}` : `(lane = x'${lane}' or lane < 'queue') and id < ${id}`,
  );
  const content = Object.entries({ ...TEXTS, bytes: "to_base64(bytes)" }).map(
    ([name, column]) => `if(size <= ${BYTES_PER_CALL}, cast(${column} as binary), null) as \`${name}\``,
  );
  const place = `id, queue is null as is_route, ${DESTINATION} as lane, ${GROUP} as grp`;
  const { rows } = await query(
    `with locked as (select ${place}, ${option("key")} as job_key, ${SIZE} as size
                     from ${outbox} force index (primary) where id in (${locked.map(({ id }) => id)})), ${FITTING},
          staying as (select ${place} from ${outbox} ${BY_LANE}
                      where (${["false", ...mayPrecede].join(" or ")}) and id not in (select id from fitting) and ${origins.mayBeOwn}
                        and ${GROUP} in (${["null", ...new Set(grouped.map(({ grp }) => `x'${grp}'`))]})), ${KEPT}
     select id, fit_count, ${DESTINATION} as destination, ${content.join()}, if(size <= ${BYTES_PER_CALL}, null, '${TOO_LARGE}') as fault,
            created_at, ${ageOf("created_at")} as age, ${origins.columns}
     from (select id as kept_id, size, fit_count from kept) as taken straight_join ${outbox} force index (primary) where id = kept_id`,
  );
  return rows.toSorted((a, b) => Number(BigInt(String(a.id)) - BigInt(String(b.id))));
};

/**
 * Which rows of the outbox a hand-over may claim. The waiting rows of one queue or exchange are a _lane_, and those that are set aside
 * are the lane with the empty name. A lane is _closed_ if its rows are set aside or refused. An exchange's lane is a _route_: the client
 * doesn't know its bindings, so it may lead to any queue.
 *
 * - **In turn.** Each open lane gets an equal share, and the lanes take turns until the prepare is full.
 * - **In order.** A row stays if an earlier row of its group stays, in the same lane or with a route on either side.
 * - A row that stays for a row of a closed lane is _stuck_. A claim passes over it, so that it can't use up the share of its lane.
 *
 * Each database finds and locks its candidates in its own way. These common table expressions then decide for both.
 */
import { BYTES_PER_CALL, RECORDS_PER_PACK } from "../../sending/limits.ts";

/** If a process dies or freezes, the rows of its hand-over wait so long. */
export const CLAIM_SECONDS = 3;

/**
 * Defines `fitting`: as many of the rows in `locked (id, is_route, lane, grp, job_key, size)` as fit one prepare. Each key takes two of its
 * records. A row that is too large is read without its content, and then set aside.
 */
export const FITTING = `
  numbered as (
    select locked.*, row_number() over (partition by lane order by id) as turn,
           case when job_key is null or row_number() over (partition by lane, job_key order by id) > 1 then 0 else 2 end as records
    from locked),
  fitting as (
    select id, is_route, lane, grp, size
    from (select numbered.*, sum(records) over turns as all_records,
                 sum(case when size <= ${BYTES_PER_CALL} then size else 0 end) over turns as all_bytes
          from numbered window turns as (order by turn, id)) as summed
    where all_bytes <= ${BYTES_PER_CALL} and all_records <= ${RECORDS_PER_PACK})`;

/**
 * Defines `kept (id, size, fit_count)`: the rows in `fitting` that follow none in `staying (id, is_route, lane, grp)`, directly or through
 * a route. `fit_count` is the number of rows in `fitting`.
 */
export const KEPT = `
  met as (select fitting.*, 0 as stays from fitting union all select staying.*, 0, 1 from staying),
  judged as (
    select met.*, max(stays) over (partition by grp, lane order by id) as waits, sum(1 - stays) over () as fit_count,
           case when is_route then max(stays) over (partition by grp order by id) else 0 end as route_waits
    from met),
  kept as (
    select id, size, fit_count
    from (select judged.*, max(route_waits) over (partition by grp order by id) as follows_route from judged) as decided
    where stays = 0 and (grp is null or waits + follows_route = 0))`;

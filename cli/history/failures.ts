/** `cairn failures`. A failed message waits on its queue for a retry, or is a dead letter, or was dropped and is only in the history. */
import type { Summary } from "../../client/src/api.ts";
import { ifExists } from "../../client/src/errors.ts";
import { type Query, wholeSummary } from "../../client/src/queues/matching.ts";
import { filteringCaller } from "../../client/src/queues/where.ts";
import { mapConcurrently } from "../../shared/broker/core/lists.ts";
import { listQueues, sourcesOf } from "../../shared/diagnosis/diagnosis.ts";
import { queuePath } from "../../shared/diagnosis/paths.ts";
import type { ListedQueue } from "../../shared/diagnosis/problems.ts";
import { age, atLeast, counted, newestAndLargest, oneLine } from "../../shared/diagnosis/words.ts";
import { flagsOf } from "../filter.ts";
import { paragraphs, type Report, type Steps } from "../service/report.ts";
import type { Service } from "../service/service.ts";
import { typed } from "../service/typed.ts";
import { textTable } from "../text-table.ts";

/** Where to look for failed messages. `source`: only for the dead letters of this queue. */
interface Place {
  readonly queue: string;
  readonly state: "dead" | "retrying" | "dropped";
  readonly source?: string;
}

/** `at` is that of its summary. */
type Group = Place & Summary["groups"][number] & Pick<Summary, "at">;

const ROWS = 20;
const GROUPS_WITH_STEPS = 3;

export const showFailures = async (
  service: Service,
  name: string | undefined,
  where: Query,
  isAll: boolean,
): Promise<Report> => {
  // This call refuses an unknown queue.
  if (name !== undefined) await service.call("GET", `${queuePath(name)}/messages?limit=1`);
  const { entries: queues } = await listQueues(service);
  const places = queues.flatMap((listed) => placesIn(listed, queues, name));
  const found = await mapConcurrently(places, (place) => ifExists(failuresIn(service, place, where)));
  const groups = newestAndLargest(
    found.flatMap((one) => one?.groups ?? []),
    ROWS,
  );
  const count = total(found);
  const shown = isAll ? groups : groups.slice(0, ROWS);
  const all = typed("failures", name === undefined ? [] : [name], { ...flagsOf(where), all: true });
  return {
    data: { count, groups },
    text: paragraphs(
      `Found ${count === 0 ? "no failed message" : counted(count, "failed message")}.`,
      shown.length > 0 && tableOf(shown, service.nowMs()),
      shown.length < groups.length && `${counted(groups.length - shown.length, "more group")}: ${all}`,
      count > total(groups) &&
        `${counted(count - total(groups), "message has", "messages have")} no reason, or one of too many different errors.`,
    ),
    next: shown.slice(0, GROUPS_WITH_STEPS).flatMap((group, i) => stepsFor(group, where, i === 0)),
  };
};

const total = (parts: readonly ({ readonly count: number } | undefined)[]): number =>
  parts.reduce((sum, part) => sum + (part?.count ?? 0), 0);

/** The places in one queue that may have failures of the queue `name`, or of any queue. */
const placesIn = (listed: ListedQueue, all: readonly ListedQueue[], name = listed.queue): readonly Place[] => {
  const { queue, depth } = listed;
  const sources = depth === "0" ? [] : sourcesOf(listed, all);
  if (queue !== name) return sources.includes(name) ? [{ queue, state: "dead", source: name }] : [];
  const states = [sources.length > 0 && "dead", depth !== "0" && "retrying", "dropped"] as const;
  return states.flatMap((state) => (state ? { queue, state } : []));
};

const failuresIn = async (
  service: Service,
  place: Place,
  where: Query,
): Promise<{ readonly count: number; readonly groups: readonly Group[] }> => {
  const { queue, state, source } = place;
  const own = {
    dead: { state: "available", ...(source && { source }) },
    retrying: { state },
    dropped: { outcome: state },
  }[state];
  const path = `${queuePath(queue)}/${state === "dropped" ? "runs" : "messages"}/summary`;
  const {
    at,
    count,
    groups,
    sources = [],
  } = await wholeSummary(filteringCaller(service.cairn.connection), path, { ...where, ...own });
  // A dead-letter queue may also have ordinary messages.
  return {
    count: state === "dead" ? total(sources) : count,
    groups: groups.flatMap((group) =>
      state === "dead" && group.source === undefined ? [] : { ...place, ...group, at },
    ),
  };
};

const tableOf = (groups: readonly Group[], nowMs: number): string =>
  textTable([
    ["messages", "queue", "now", "first", "last", "error"],
    ...groups.map(({ count, exact, queue, source = queue, state, firstAt, lastAt, error }) => [
      `${atLeast({ exact })}${count}`,
      source,
      state === "dead" ? `in ${queue}` : state,
      `${age(firstAt, nowMs)} ago`,
      `${age(lastAt, nowMs)} ago`,
      oneLine(error, error.length),
    ]),
  ]);

const stepsFor = ({ queue, state, source, error, count, exact, at }: Group, where: Query, isFirst: boolean): Steps => {
  const flags = { source, ...flagsOf({ ...where, error }) };
  if (state === "dropped")
    return [{ command: typed("runs", [queue], { ...flags, outcome: state }), does: "see which were dropped" }];
  // With this time, the command is safe to repeat.
  const until = [where.until ?? at, at].toSorted()[0];
  return [
    isFirst &&
      where.key === undefined && {
        command: typed("messages", [queue], { ...flags, ...(state === "retrying" && { state }) }),
        does: "see the newest group",
      },
    {
      command: typed(state === "dead" ? "redrive" : "run-now", [queue], { ...flags, until }),
      does: `retry ${atLeast({ exact })}${counted(count, "message")}`,
    },
  ];
};

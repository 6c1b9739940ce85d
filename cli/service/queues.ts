import type { LeasePage, PreparedPage, QueuePage, QueueWithStats } from "../../client/src/api.ts";
import { ifExists } from "../../client/src/errors.ts";
import { forEachConcurrently } from "../../shared/broker/core/lists.ts";
import { textTable } from "../text-table.ts";
import { allOf, firstPage, preparedBranches } from "./pages.ts";
import { queuePath } from "./paths.ts";
import {
  type ListedQueue,
  linesOf,
  onlyWaits,
  type Problem,
  problemsOf,
  type QueueState,
  urgencyOf,
} from "./problems.ts";
import { age, counted, duration, type Next, PAGE, paragraphs, type Report, type Steps } from "./report.ts";
import type { Service } from "./service.ts";
import { typed } from "./typed.ts";

/** With more, the first ones would leave the screen. */
const ROWS = 20;
const STEPS = 5;

export const seeInDoubt: Next = { command: typed("in-doubt"), does: "see the transactions in doubt, and decide them" };

/** A healthy queue may have messages that have waited for a shorter time. */
const RECENT_SECONDS = 10;

/** The queues with problems first. A message or a prepared branch that waits is a problem after `oldSeconds`. */
export const showQueues = async (service: Service, oldSeconds: number, isAll: boolean): Promise<Report> => {
  const [{ entries: queues, unreadable }, inDoubt] = await Promise.all([
    listQueues(service),
    oldInDoubt(service, oldSeconds),
  ]);
  const existing: CheckedQueue[] = [];
  await forEachConcurrently(queues, async (listed) => {
    const isOld = listed.depth !== "0" && (listed.oldestAgeSeconds ?? 0) >= oldSeconds;
    const messages = isOld ? await ifExists(messagesOf(service, listed.queue)) : {};
    if (messages === undefined) return;
    const state = { listed, sources: sourcesOf(listed, queues), ...messages };
    existing.push({ listed, problems: problemsOf(state, service.nowMs()) });
  });
  const checked = existing.toSorted(byUrgency);
  const troubled = checked.filter(({ problems }) => problems.length > 0);
  const shown = isAll ? checked : checked.slice(0, ROWS);
  const hasProblem = troubled.length + unreadable.length + inDoubt.length > 0;
  return {
    data: {
      queues: checked.map(({ listed, problems }) => ({ ...listed, problems })),
      unreadable,
      inDoubt,
    },
    text: paragraphs(
      checked.length === 0
        ? "There are no queues."
        : textTable([["queue", "messages", "oldest", "problem"], ...shown.flatMap(rowsOf)]),
      shown.length < checked.length &&
        `${counted(checked.length - shown.length, "more queue")}, ${Math.max(0, troubled.length - ROWS)} with problems: ${typed("queues", [], { old: `${oldSeconds}s`, all: true })}`,
      unreadable.length > 0 && `The settings of these queues can't be read: ${unreadable.join(", ")}`,
      inDoubtLine(inDoubt, service.nowMs()),
      !hasProblem && "No problem found.",
    ),
    next: [
      ...troubled.slice(0, STEPS).flatMap(stepsFor),
      inDoubt.length > 0 && seeInDoubt,
      oldSeconds > RECENT_SECONDS && {
        command: typed("queues", [], { old: `${RECENT_SECONDS}s` }),
        does: `see messages that have waited for less than ${duration(oldSeconds)}, too`,
      },
    ],
    isOpen: hasProblem,
  };
};

interface CheckedQueue {
  readonly listed: ListedQueue;
  readonly problems: readonly Problem[];
}

const byUrgency = (a: CheckedQueue, b: CheckedQueue): number =>
  urgencyOf(a.problems) - urgencyOf(b.problems) ||
  (b.listed.oldestAgeSeconds ?? -1) - (a.listed.oldestAgeSeconds ?? -1) ||
  a.listed.queue.localeCompare(b.listed.queue);

const rowsOf = ({ listed, problems }: CheckedQueue): readonly (readonly string[])[] => {
  const [first = "-", ...others] = linesOf(problems);
  const oldest = listed.oldestAgeSeconds === null ? "-" : duration(listed.oldestAgeSeconds);
  return [[listed.queue, listed.depth, oldest, first], ...others.map((text) => ["", "", "", text])];
};

const stepsFor = ({ listed: { queue }, problems }: CheckedQueue): Steps => {
  const isDeadLetters = problems.some(({ problem }) => problem === "dead-letters");
  return [
    problems.length > (isDeadLetters ? 1 : 0) && {
      command: typed("queue", [queue]),
      does: onlyWaits(problems) ? "see the details, and start its consumer" : "see the details, and fix it",
    },
    isDeadLetters && { command: typed("messages", [queue]), does: "see why they failed, and send them back" },
  ];
};

const inDoubtLine = (inDoubt: PreparedPage["branches"], nowMs: number): string => {
  const oldest = inDoubt.map(({ preparedAt }) => preparedAt).toSorted()[0];
  if (oldest === undefined) return "";
  return `${counted(inDoubt.length, "transaction")} in doubt, for up to ${age(oldest, nowMs)}: no consumer gets the messages before a decision.`;
};

export const listQueues = (service: Service) =>
  allOf(service, `/queues?limit=${PAGE}`, (page: QueuePage) => page.queues);

export const sourcesOf = ({ queue }: ListedQueue, all: readonly ListedQueue[]): readonly string[] =>
  all.filter(({ deadLetterQueue }) => deadLetterQueue === queue).map((source) => source.queue);

const oldInDoubt = async (service: Service, oldSeconds: number): Promise<PreparedPage["branches"]> => {
  const { entries } = await preparedBranches(service);
  const oldMs = service.nowMs() - oldSeconds * 1_000;
  return entries.filter(({ state, preparedAt }) => state === "prepared" && Date.parse(preparedAt) <= oldMs);
};

/** The messages of a queue by state, and its first leases. */
export const messagesOf = async (
  service: Service,
  queue: string,
): Promise<Required<Pick<QueueState, "stats" | "leases" | "moreLeases">>> => {
  const { stats }: QueueWithStats = await service.call("GET", queuePath(queue));
  if (stats.leased === "0") return { stats, leases: [], moreLeases: false };
  const path = `${queuePath(queue)}/leases?limit=${PAGE}`;
  const { leases, cursor } = await firstPage<LeasePage>(service, path, (page) => page.leases);
  return { stats, leases, moreLeases: cursor !== undefined };
};

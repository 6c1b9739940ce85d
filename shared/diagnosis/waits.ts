/** Why a job is late, in words, for the command and the console. It also runs in a browser. */

import type { Message, MessagePage, MessageWait } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import { whyStuck } from "./attempts.ts";
import { messageAt } from "./failing.ts";
import type { Api } from "./pages.ts";
import { queuePath } from "./paths.ts";
import { API_TERMS, age, counted, duration, oneLine, type Terms } from "./words.ts";

/** The running jobs that take up the consumers, or the tenant's slots, for which a job waits. */
interface Occupied {
  readonly count: number;
  /** If false, more jobs may be running, and for longer. */
  readonly isComplete: boolean;
  readonly longest?: Pick<Message, "sequence" | "messageId" | "key" | "consumer" | "leasedAt">;
}

export interface Wait extends MessageWait {
  readonly running?: Occupied;
  readonly whyStuck?: string | undefined;
}

/** Each running job comes with its body, so only one page is read. */
const RUNNING_READ = 100;

export async function waitOf(service: Api, queue: string, sequence: string): Promise<Wait> {
  const found = await service.call<MessageWait>("GET", withQuery(`${queuePath(queue)}/waits`, { sequence }));
  const stuck = found.stuck && (await messageAt(service, queue, sequence, { state: "stuck" }));
  const wait = { ...found, ...(stuck && { whyStuck: whyStuck(stuck) }) };
  const tenant = wait.reasons.find(({ reason }) => reason === "tenant-limit")?.name;
  if (wait.state !== "waiting" || (wait.reasons.length > 0 && tenant === undefined)) return wait;
  const path = withQuery(`${queuePath(queue)}/messages`, { state: "leased", tenant, limit: RUNNING_READ });
  const { messages, cursor } = await service.call<MessagePage>("GET", path);
  const [longest] = messages.toSorted((a, b) => (a.leasedAt ?? "").localeCompare(b.leasedAt ?? ""));
  const running = { count: messages.length, isComplete: cursor === undefined };
  return { ...wait, running: { ...running, ...(longest && { longest: namesOf(longest) }) } };
}

const namesOf = ({ sequence, messageId, key, consumer, leasedAt }: Message): NonNullable<Occupied["longest"]> => ({
  sequence,
  messageId,
  ...(key !== undefined && { key }),
  ...(consumer !== undefined && { consumer }),
  ...(leasedAt !== undefined && { leasedAt }),
});

const GONE =
  "It is not on this queue: it has ended, expired or moved, or never existed. If its last attempt has just timed out, ask again in a minute.";

/** One or more sentences. The main reason comes first. */
export const waitLines = (
  { state, reasons, ahead = 0, exact, running, whyStuck }: Wait,
  nowMs: number,
  terms = API_TERMS,
): readonly string[] => {
  const stuck = whyStuck === undefined ? [] : [`It is stuck, and retried each hour: ${whyStuck}.`];
  if (state === "running") return [...stuck, "It is running: a consumer or a transaction has it."];
  if (state === "gone") return [GONE];
  const lines = reasons.map((reason) => sentenceOf(reason, nowMs, terms));
  if (lines.length === 0) {
    lines.push(
      exact !== false
        ? "It waits for a free consumer."
        : "It seems to wait for a free consumer, but the queue is too long to be sure.",
    );
    if (running?.count === 0 && running.isComplete)
      lines.push("No consumer has a job of this queue, so check that one is running.");
  }
  if (running?.longest) lines.push(occupantSentence(running.longest, running, nowMs));
  if (ahead > 0) lines.push(`About ${counted(ahead, "job is", "jobs are")} ahead of it.`);
  return [...stuck, ...lines];
};

const occupantSentence = (
  { messageId, key = messageId, consumer, leasedAt }: NonNullable<Occupied["longest"]>,
  { count, isComplete }: Occupied,
  nowMs: number,
): string => {
  const whom = consumer === undefined ? "a consumer" : `the consumer ${oneLine(consumer)}`;
  const does = leasedAt === undefined ? `occupies ${whom}` : `has occupied ${whom} for ${age(leasedAt, nowMs)}`;
  const among = count === 1 ? "" : `, the longest of ${isComplete ? "" : "the first "}${count} running jobs`;
  return `The job ${oneLine(key)} ${does}${among}.`;
};

const sentenceOf = (
  { reason, until, name = "", sequence, stuck, limit = 0 }: MessageWait["reasons"][number],
  nowMs: number,
  terms: Terms,
): string => {
  const rest = until && duration(Math.ceil((Date.parse(until) - nowMs) / 1_000));
  switch (reason) {
    case "store-held":
      return "The store is held after a restore or a copy, and delivers no job. cairn queues says what to run.";
    case "paused":
      return "The queue is paused.";
    case "push-paused":
      return "The queue's push is paused.";
    case "delay":
      return `It was sent with a delay, which ends in ${rest}.`;
    case "retry":
      return `It waits for its retry, which is due in ${rest}.`;
    case "group":
    case "key":
      return `It waits for ${terms.message} ${sequence}, which has the same ${reason}, ${oneLine(name, 40)}${stuck ? ", and is stuck" : ""}.`;
    case "tenant-limit":
      return `Its tenant ${oneLine(name, 40)} is at its limit of ${counted(limit, "running job")}.`;
    case "rate-limit":
      return rest === undefined
        ? "The jobs ahead of it will use up the current window of the queue's rate limit."
        : `The queue's rate limit allows no more deliveries for ${rest}.`;
    default:
      // The reason has no sentence of its own, or the service is newer than this program.
      return `Its reason to wait is "${oneLine(reason, 40)}"${name && ` (${oneLine(name, 40)})`}${rest ? `, which ends in ${rest}` : ""}.`;
  }
};

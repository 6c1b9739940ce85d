/** Why a job is late, in words, for the command and the console. It also runs in a browser. */

import type { MessageWait } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import type { Api } from "./pages.ts";
import { queuePath } from "./paths.ts";
import { counted, duration, oneLine } from "./words.ts";

export const waitOf = (service: Pick<Api, "call">, queue: string, sequence: string): Promise<MessageWait> =>
  service.call("GET", withQuery(`${queuePath(queue)}/waits`, { sequence }));

/** One or more sentences. The main reason comes first. */
export const waitLines = ({ state, reasons, ahead = 0, exact }: MessageWait, nowMs: number): readonly string[] => {
  if (state === "running") return ["It is running: a consumer or a transaction has it."];
  if (state === "gone") return ["It is not on this queue: it has ended, expired or moved, or never existed."];
  const lines = reasons.map((reason) => sentenceOf(reason, nowMs));
  if (lines.length === 0) {
    lines.push(
      exact !== false
        ? "It waits only for a free consumer."
        : "It seems to wait only for a free consumer, but the queue is too long to be sure.",
    );
  }
  return ahead === 0 ? lines : [...lines, `About ${counted(ahead, "job is", "jobs are")} ahead of it.`];
};

const sentenceOf = (
  { reason, until, name = "", sequence, limit = 0 }: MessageWait["reasons"][number],
  nowMs: number,
): string => {
  const rest = until && duration(Math.ceil((Date.parse(until) - nowMs) / 1_000));
  switch (reason) {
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
      return `It waits for message ${sequence}, which has the same ${reason}, ${oneLine(name, 40)}.`;
    case "tenant-limit":
      return `Its tenant ${oneLine(name, 40)} is at its limit of ${counted(limit, "running job")}.`;
    case "rate-limit":
      return rest === undefined
        ? "The jobs ahead of it will use up the current window of the queue's rate limit."
        : `The queue's rate limit allows no more deliveries for ${rest}.`;
  }
};

import { wrongOption } from "./errors.ts";

/**
 * In JSON, `NaN` becomes null, which the service reads as "no limit" or as a missing option. So a wrong computation would silently
 * remove a delay or a limit. `Infinity` becomes null, too, which only for some options is what programs mean by it.
 */
export const refuseNaN = (options: object | undefined, prefix = "", depth = DEPTH): void => {
  for (const [name, value] of Object.entries(options ?? {})) {
    const path = `${prefix}${name}`;
    if (Number.isNaN(value)) throw wrongOption(path, `${path} is NaN: give it a number, or leave it out`);
    if (value === Infinity || value === -Infinity) checkInfinite(path, value);
    if (typeof value === "object" && depth > 1) refuseNaN(value, `${path}.`, depth - 1);
  }
};

/** For these, null means "no limit", or the value never leaves the process. */
const MAY_BE_INFINITE = [
  "ttlSeconds",
  "messageTtlSeconds",
  "retentionSeconds",
  "maxMessages",
  "maxBytes",
  "rateLimit",
  "withinMs",
  "retries",
];

const checkInfinite = (path: string, value: number): void => {
  // A negative delay has passed.
  if (value > 0 ? MAY_BE_INFINITE.includes(path) : path === "delaySeconds") return;
  if (path === "delaySeconds") {
    throw wrongOption(path, "delaySeconds is Infinity, but a job can't wait for ever: give it a finite number");
  }
  throw wrongOption(path, `${path} can't be ${value}: give it a finite number`);
};

/** As in `push.target.url`. The limit ends the search in an object that contains itself. */
const DEPTH = 3;

import { CronDate, Cron as Pattern } from "croner";
import { intervalMsOf } from "../../domain/cron.ts";
import { CRON_SKEW_MS, POSTPONED_MS } from "../../domain/limits.ts";
import { type Refusal, refuseFields } from "../../domain/refusal.ts";
import type { Cron, Timer } from "../../domain/timer.ts";

/** The first occurrence after this time. Undefined if there is none. */
export const nextOccurrence = ({ expression, timeZone }: Cron, afterMs: number): number | undefined => {
  const intervalMs = intervalMsOf(expression);
  if (intervalMs !== undefined) return (Math.floor(afterMs / intervalMs) + 1) * intervalMs;
  const domAndDow = needsBoth(dayFieldsOf(expression));
  // As in Vixie cron, `30 2,14 * * *` has fixed times: a change of daylight saving time neither skips nor repeats one.
  const pattern = new Pattern(expression, { timezone: timeZone, domAndDow, fixedTimeRule: "no-wildcard" });
  const nextMs = pattern.nextRun(new Date(afterMs))?.getTime();
  if (timeZone === "UTC" || /[*/]/.test(expression.split(/\s+/, 2).join())) return nextMs;
  return skippedAtEndOfDay(new Pattern(expression, { utcOffset: 0, domAndDow }), timeZone, afterMs, nextMs) ?? nextMs;
};

/**
 * Croner drops a fixed time that the clocks skip if they then show the next day, as in Nuuk. This looks for such a time before Croner's
 * `nextMs`, and returns the end of its gap. `onClock` is the expression for times that `clockMs` returns.
 */
const skippedAtEndOfDay = (
  onClock: Pattern,
  timeZone: string,
  afterMs: number,
  nextMs: number | undefined,
): number | undefined => {
  const before = nextMs === undefined ? Infinity : clockMs(nextMs, timeZone);
  let passed = onClock.nextRun(new Date(clockMs(afterMs, timeZone)));
  // Croner also passes over the times of an hour that the clocks repeat.
  for (; passed !== null && passed.getTime() < before; passed = onClock.nextRun(passed)) {
    const noon = `${passed.toISOString().slice(0, 10)}T12:00:00`;
    const midnightMs = new Pattern("0 0 * * *", { timezone: timeZone }).nextRun(noon)?.getTime();
    if (midnightMs !== undefined && clockMs(midnightMs - 1_000, timeZone) < passed.getTime()) return midnightMs;
  }
  return undefined;
};

/** What the zone's clocks show at a time, read as if it were UTC. */
const clockMs = (ms: number, timeZone: string): number => {
  const { year, month, day, hour, minute, second } = new CronDate(new Date(ms), timeZone);
  return Date.UTC(year, month, day, hour, minute, second);
};

/** The day of the month, and the day of the week. */
const dayFieldsOf = (expression: string): readonly string[] =>
  expression.split(/\s+/).filter((_, i) => i === 2 || i === 4);

/** As in Vixie cron, a day must match both of its fields if one of them begins with `*`. Otherwise, either is enough. */
const needsBoth = (days: readonly string[]): boolean => days.some((field) => field.startsWith("*"));

/**
 * A stored timer may have been planned with either day field being enough, and so be due on a day that its expression excludes. This
 * moves it to the first real occurrence after that, and returns the same timer if it is right.
 */
export const onMatchingDay = (timer: Timer): Timer => {
  const { message, cron } = timer;
  if (cron === undefined) return timer;
  const days = dayFieldsOf(cron.expression);
  if (!needsBoth(days) || days.includes("*")) return timer;
  const dueAtMs = nextOccurrence(cron, timer.dueAtMs - 1_000) ?? timer.dueAtMs;
  return dueAtMs === timer.dueAtMs ? timer : { message, cron, dueAtMs };
};

/** Checks a result of `plainCron`. `path` precedes the names of the fields in a refusal. */
export const firstOccurrence = (cron: Cron, nowMs: number, path: string): number | Refusal => {
  const wrong = (field: string, message: string): Refusal => refuseFields({ path: `${path}${field}`, message });
  if (!isTimeZone(cron.timeZone)) {
    return wrong("timeZone", "is not a known time zone: use an IANA name, such as Europe/Berlin or UTC");
  }
  const checked = intervalMsOf(cron.expression) === undefined ? Pattern.validate(cron.expression) : undefined;
  if (checked?.valid === false) return wrong("cron", `is not valid: ${checked.message.replace(/^CronPattern: /, "")}`);
  return nextOccurrence(cron, nowMs) ?? wrong("cron", "never occurs: check its day and month");
};

const isTimeZone = (timeZone: string): boolean => {
  try {
    new Intl.DateTimeFormat("en", { timeZone });
    return true;
  } catch {
    return false;
  }
};

/**
 * Corrects a timer whose time was computed by a clock that was ahead, and returns the same timer if it is right.
 * Take `nowMs` after reading the timer: an earlier time could repeat an occurrence that has fired.
 */
export const broughtForward = (timer: Timer, nowMs: number): Timer => {
  const { message, cron, dueAtMs, postponedUntilMs = 0 } = timer;
  const latestMs = nowMs + CRON_SKEW_MS;
  if (cron !== undefined && dueAtMs > (nextOccurrence(cron, latestMs) ?? dueAtMs)) {
    return { message, cron, dueAtMs: nextOccurrence(cron, nowMs) ?? dueAtMs, broughtForwardFromMs: dueAtMs };
  }
  if (postponedUntilMs <= latestMs + POSTPONED_MS.most) return timer;
  const { postponedUntilMs: _, ...rest } = timer;
  return rest;
};

import { Cron as Pattern } from "croner";
import { type Refusal, refuseFields } from "../../domain/refusal.ts";
import type { Cron } from "../../domain/timer.ts";

/** The first occurrence after this time. Undefined if there is none. */
export const nextOccurrence = ({ expression, timeZone }: Cron, afterMs: number): number | undefined =>
  // As in Vixie cron, `30 2,14 * * *` has fixed times: a change of daylight saving time neither skips nor repeats one.
  new Pattern(expression, { timezone: timeZone, fixedTimeRule: "no-wildcard" }).nextRun(new Date(afterMs))?.getTime();

/** Checks a result of `plainCron`. `path` precedes the names of the fields in a refusal. */
export const firstOccurrence = (cron: Cron, nowMs: number, path: string): number | Refusal => {
  const wrong = (field: string, message: string): Refusal => refuseFields({ path: `${path}${field}`, message });
  if (!isTimeZone(cron.timeZone)) {
    return wrong("timeZone", "is not a known time zone: use an IANA name, such as Europe/Berlin or UTC");
  }
  const checked = Pattern.validate(cron.expression);
  if (!checked.valid) return wrong("cron", `is not valid: ${checked.message.replace(/^CronPattern: /, "")}`);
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

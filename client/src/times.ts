/** The spellings of times. The service, the command and the constructs use this file too, so it imports nothing. */

const EXAMPLE = "2030-01-31T09:00:00Z or 2030-01-31T09:00:00+01:00";

const TIME =
  /^(\d{4})-?(\d\d)-?(\d\d)[T ]([01]\d|2[0-3]):?([0-5]\d)(?::?([0-5]\d)(?:[.,](\d+))?)? ?(?:Z|UTC|GMT|([+-](?:[01]\d|2[0-3]))(?::?([0-5]\d))?)(?:\[[^\]]+\])*$/i;

/** A date and a time without separators, as `date +%Y%m%d%H%M` writes them. Only 13 digits are a time between 2001 and 2286. */
const COMPACT =
  /^(?=\d{12}$|\d{14}$|20\d{8}$)(?:(?:19|20)?\d\d(?:0\d|1[0-2])[0-3]\d|[0-3]\d[0-3]\d20\d\d)(?:[01]\d|2[0-3])(?:[0-5]\d){0,2}$/;

/** As milliseconds, smaller numbers lie before March 1973. As seconds, they reach the year 5138. */
const LEAST_EPOCH_MS = 1e11;
const MOST_EPOCH_MS = 1e14;

/** Reads a time with its zone as ISO 8601 and SQL write it, or milliseconds since 1970. A fault follows the name of the field. */
export const epochMsOf = (given: string | number): number | { readonly fault: string } => {
  const text = String(given).trim();
  if (COMPACT.test(text)) {
    return {
      fault: `is ambiguous, because its digits may be a date and a time, or milliseconds since 1970: write it like ${EXAMPLE}`,
    };
  }
  if (typeof given === "number" || /^\d{9,}$/.test(text)) {
    const ms = Math.ceil(Number(given));
    if (ms >= LEAST_EPOCH_MS && ms < MOST_EPOCH_MS) return ms;
    const advice = ms > 0 && ms < LEAST_EPOCH_MS ? "multiply seconds by 1000, or " : "";
    return { fault: `is no time in milliseconds since 1970: ${advice}write it like ${EXAMPLE}` };
  }
  if (/^\d{4}-\d\d-\d\d([T ][\d:.]+)?$/i.test(text)) {
    return { fault: `is ambiguous, because it has no time zone: write it like ${EXAMPLE}` };
  }
  const [, year, month, day, hour, minute, second = "00", fraction = "0", hours = "+00", minutes = "00"] =
    TIME.exec(text) ?? [];
  const date = `${year}-${month}-${day}`;
  // `Date.parse` takes 30 February for a day in March.
  return new Date(date).getUTCDate() === Number(day)
    ? Date.parse(`${date}T${hour}:${minute}:${second}.${fraction.slice(0, 3)}${hours}:${minutes}`)
    : { fault: `must be a date that exists, and a time with Z or an offset, like ${EXAMPLE}` };
};

/**
 * An `Instant` or a `ZonedDateTime` of Temporal, or of a polyfill. Some runtimes lack the global.
 *
 * @example
 * import type { TemporalTime } from "cairn-client";
 *
 * const remind = (at: TemporalTime) => cairn.queue("receipts").send({ order: 17 }, { at });
 * await remind({ epochMilliseconds: Date.now() + 60_000 });
 */
export interface TemporalTime {
  readonly epochMilliseconds: number;
}

/** Turns a `TemporalTime` into a `Date`, and keeps anything else. */
export const withoutTemporal = (given: unknown): unknown => {
  const ms = (given as Partial<TemporalTime> | null | undefined)?.epochMilliseconds;
  return typeof ms === "number" ? new Date(ms) : given;
};

/** Seconds that are read as milliseconds give a time in 1970. `new Date(0)` is a common way to say "now". */
export const isIn1970 = (ms: number): boolean => ms !== 0 && new Date(ms).getUTCFullYear() === 1970;

export const IN_1970 =
  "is a time in 1970, so it would be due at once: if it was made from seconds, multiply them by 1000";

export type Fact = readonly [name: string, value: string];

/** The words in which the command and the console differ. */
export type Terms = Readonly<Record<"message" | "deadLetter" | "available" | "leased" | "leasedByConsumers", string>>;

/** The command keeps the words of the API, because its flags and its JSON have them. */
export const API_TERMS: Terms = {
  message: "message",
  deadLetter: "dead letter",
  available: "available",
  leased: "leased",
  leasedByConsumers: "leased by consumers",
};

const units = [
  ["d", 86_400],
  ["h", 3_600],
  ["min", 60],
] as const;

/** In the largest unit of which there are at least two: "90 min", "3 h". */
export const duration = (seconds: number): string => {
  const [unit, size] = units.find((each) => seconds >= 2 * each[1]) ?? ["s", 1];
  return `${Math.max(0, Math.floor(seconds / size))} ${unit}`;
};

export const age = (time: string, nowMs: number): string => duration((nowMs - Date.parse(time)) / 1_000);

/** The time left, or "over". */
export const left = (time: string, nowMs: number): string => {
  const seconds = (Date.parse(time) - nowMs) / 1_000;
  return seconds > 0 ? duration(seconds) : "over";
};

/** "successes for 24 h", or "no successes". */
export const keptFor = (what: string, seconds: number): string =>
  seconds === 0 ? `no ${what}` : `${what} for ${duration(seconds)}`;

export const counted = (count: number | string, one: string, many = `${one}s`): string =>
  `${count} ${String(count) === "1" ? one : many}`;

/** Goes before the count of a summary's group, which may be only a lower bound. */
export const atLeast = ({ exact }: { readonly exact?: boolean | undefined }): string =>
  exact === false ? "at least " : "";

/** The largest groups of errors are shown even if many smaller ones are newer. */
const LARGEST_SHOWN = 5;

interface Counted {
  readonly count: number;
  readonly lastAt: string;
}

/** Sorts groups with the largest first. Of two with the same count, the newer one is first. */
export const largestFirst = <Group extends Counted>(groups: readonly Group[]): readonly Group[] =>
  groups.toSorted((a, b) => b.count - a.count || b.lastAt.localeCompare(a.lastAt));

/** Sorts groups with the newest first, but moves the largest up to the end of the first `rows`, if they would be behind those. */
export const newestAndLargest = <Group extends Counted>(groups: readonly Group[], rows: number): readonly Group[] => {
  const newest = groups.toSorted((a, b) => b.lastAt.localeCompare(a.lastAt));
  const largest = largestFirst(groups).slice(0, LARGEST_SHOWN);
  const first = new Set([...new Set([...largest, ...newest])].slice(0, rows));
  return [...newest.filter((group) => first.has(group)), ...newest.filter((group) => !first.has(group))];
};

const NAMED = 3;

/** "a, b, c and 298 other queues". */
export const someQueues = (names: readonly string[]): string =>
  `${names.slice(0, NAMED).join(", ")}${names.length > NAMED ? ` and ${counted(names.length - NAMED, "other queue")}` : ""}`;

/** Untrusted text for a table: without line breaks and control characters, which a terminal would execute. */
export const oneLine = (text: string, width = 60): string => {
  const line = text.replaceAll(/[\s\p{Cc}\p{Cf}]+/gu, " ").trim();
  return line.length > width ? `${line.slice(0, width - 1)}…` : line;
};

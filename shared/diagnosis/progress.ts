/**
 * A job's progress in words, for the command and the console. It also runs in a browser. Progress is any JSON, so this file recognizes
 * the usual ways to say how far a job is. Any other value is shown without a bar.
 */
import { oneLine } from "./words.ts";

export interface ShownProgress {
  /** From 0 to 1. It is absent if the value doesn't say how much is left. */
  readonly fraction?: number;
  readonly text: string;
}

type Field = readonly [name: string, value: unknown];

const PERCENTS = ["percent", "percentage", "pct", "progress"];
const TOTALS = ["total", "of", "max"];
const COUNTS = ["done", "completed", "current", "processed", "count", "value"];

export function readProgress(json: string): ShownProgress {
  const value: unknown = JSON.parse(json);
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    return shareOf(value) ?? { text: textOf(value) };
  }
  const fields = Object.entries(value);
  const { used = [], ...bar } = countIn(fields) ?? percentIn(fields) ?? { text: "" };
  const others = fields.filter((field) => !used.includes(field)).map(([name, other]) => `${name}: ${textOf(other)}`);
  return { ...bar, text: [bar.text, ...others].filter(Boolean).join(", ") || json };
}

/** "[####------] 74 of 200", for a terminal. */
export function progressLine(json: string): string {
  const { fraction, text } = readProgress(json);
  const bar = fraction === undefined ? "" : `[${"#".repeat(Math.floor(10 * fraction)).padEnd(10, "-")}] `;
  return bar + oneLine(text, 80);
}

interface Recognized extends ShownProgress {
  /** The fields that `text` covers. */
  readonly used?: readonly Field[];
}

/** `{ done: 3, total: 10 }`, or a total and only one other number, as in `{ page: 3, of: 10 }`. */
function countIn(fields: readonly Field[]): Recognized | undefined {
  const numbers = fields.filter(([, value]) => typeof value === "number");
  const total = numbers.find(([name]) => TOTALS.includes(name));
  const others = numbers.filter((field) => field !== total && !PERCENTS.includes(field[0]));
  const count = others.find(([name]) => COUNTS.includes(name)) ?? (others.length === 1 ? others[0] : undefined);
  if (total === undefined || count === undefined) return undefined;
  const text = `${COUNTS.includes(count[0]) ? "" : `${count[0]} `}${count[1]} of ${total[1]}`;
  const bar = barOf(Number(count[1]) / Number(total[1]), text);
  return bar && { ...bar, used: [count, total] };
}

function percentIn(fields: readonly Field[]): Recognized | undefined {
  const field = fields.find(([name]) => PERCENTS.includes(name));
  if (field === undefined) return undefined;
  const [name, value] = field;
  const bar = name !== "progress" && typeof value === "number" ? percentBar(value) : shareOf(value);
  return bar && { ...bar, used: [field] };
}

/** A bare number may count anything, so it gets no percent sign. A fraction is more usual than less than one percent. */
function shareOf(value: unknown): ShownProgress | undefined {
  if (typeof value === "number") return barOf(value < 1 ? value : value / 100, String(value));
  if (typeof value !== "string") return undefined;
  const [, count, total = 100] = /^(\d+(?:\.\d+)?) ?(?:%|(?:\/|of) ?(\d+))$/.exec(value) ?? [];
  return barOf(Number(count) / Number(total), value);
}

const percentBar = (percent: number): ShownProgress | undefined =>
  barOf(percent / 100, `${Math.floor(10 * percent) / 10}%`);

const barOf = (fraction: number, text: string): ShownProgress | undefined =>
  fraction >= 0 && fraction <= 1 ? { fraction, text } : undefined;

const textOf = (value: unknown): string => (typeof value === "string" ? value : JSON.stringify(value));

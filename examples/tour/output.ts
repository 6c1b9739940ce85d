import { inspect, isDeepStrictEqual } from "node:util";

export const say = (text: string): void => console.log(`\n${text}`);

/** Ends the tour unless the claim holds. */
export function check(claim: string, found: unknown, expected: unknown): void {
  if (!isDeepStrictEqual(found, expected))
    throw new Error(
      `it is not true that ${claim}: expected ${JSON.stringify(expected)}, but found ${JSON.stringify(found)}`,
    );
  console.log(`  ok: ${claim}`);
}

const WIDTH = 120;

/** The fields of answers that the tour is about. */
const FIELDS: readonly string[] = [
  ...["queue", "exchange", "stats", "available", "leased", "messages", "queues", "sequence", "completed"],
  ...["deliveries", "deliveryId", "body", "outcomes", "status", "commandId", "completions", "completedThrough"],
  ...["session", "epoch", "resumed", "recovery", "inDoubt", "xid", "xa", "state", "changeCounter", "configChange"],
];

export function withFewFields(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(withFewFields);
  const kept = Object.entries(value).filter(([name]) => FIELDS.includes(name));
  return Object.fromEntries(kept.map(([name, inner]) => [name, withFewFields(inner)]));
}

/** Prints a request or an answer. A body that doesn't fit into the line gets several. */
export function show(start: string, body: unknown): void {
  const format = (breakLength: number): string => inspect(body, { depth: null, compact: 10, breakLength });
  const line = body === undefined ? `  ${start}` : `  ${start} ${format(Number.POSITIVE_INFINITY)}`;
  if (line.length <= WIDTH) console.log(line);
  else console.log(`  ${start}${start.length > 1 ? "\n" : " "}${format(WIDTH - 4)}`.replaceAll("\n", "\n    "));
}

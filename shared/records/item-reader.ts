/** Checked access to the attributes of a record, and compact texts for lists of numbers. */
import { keyOf } from "./keys.ts";
import type { Item, Key, Value } from "./write.ts";

/** A record that does not have the expected form. Recovery lists it as unreadable and continues with the others. */
export class Unreadable extends Error {
  override readonly name = "Unreadable";
  readonly key: Key;

  constructor(item: Item, problem: string) {
    const key = keyOf(item);
    super(`record ${key.pk} ${key.sk}: ${problem}`);
    this.key = key;
  }
}

const reader =
  <T>(isRight: (value: unknown) => value is T, form: string) =>
  (item: Item, attribute: string): T => {
    const value = item[attribute];
    if (!isRight(value)) throw new Unreadable(item, `${attribute} is not ${form}`);
    return value;
  };

export const isMap = (value: unknown): value is { readonly [name: string]: Value | undefined } =>
  typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Uint8Array);

export const text = reader((value) => typeof value === "string", "a string");
export const integer = reader((value): value is number => Number.isSafeInteger(value), "an integer");
export const bytes = reader((value) => value instanceof Uint8Array, "binary");
export const list = reader((value): value is readonly Value[] => Array.isArray(value), "a list");
export const map = reader(isMap, "a map");

/** A text that must be one of these. */
export const oneOf = <T extends string>(item: Item, attribute: string, allowed: readonly T[]): T => {
  const value = text(item, attribute);
  const found = allowed.find((one) => one === value);
  if (found === undefined) throw new Unreadable(item, `${attribute} is ${value}`);
  return found;
};

/** The attribute is left out when it is 0. */
export const integerOrZero = (item: Item, attribute: string): number =>
  item[attribute] === undefined ? 0 : integer(item, attribute);

export const json = (item: Item, attribute: string): unknown => {
  try {
    return JSON.parse(text(item, attribute));
  } catch (error) {
    throw error instanceof Unreadable ? error : new Unreadable(item, `${attribute} is not JSON`);
  }
};

/** Run-length encoding: `3*120,80` is 120, 120, 120, 80. */

export const encodeRunLength = (values: readonly number[]): string =>
  runsOf(values)
    .map(([count, value]) => (count === 1 ? String(value) : `${count}*${value}`))
    .join(",");

/** Equal neighbours, with their number. */
export const runsOf = <T>(values: readonly T[]): readonly (readonly [count: number, value: T])[] => {
  const runs: [number, T][] = [];
  for (const value of values) {
    const last = runs.at(-1);
    if (last !== undefined && last[1] === value) last[0]++;
    else runs.push([1, value]);
  }
  return runs;
};

/** Throws if the text is malformed or, if `length` is given, has another number of values. */
export const decodeRunLength = (packed: string, length?: number): readonly number[] => {
  const values = packed === "" ? [] : ([] as number[]).concat(...packed.split(",").map(decodePart));
  if (length !== undefined && values.length !== length) throw new Error(`has ${values.length} values, not ${length}`);
  return values;
};

const decodePart = (part: string): readonly number[] => {
  const match = /^(?:(\d+)\*)?(\d+)$/.exec(part);
  if (match === null) throw new Error(`"${part}" is not a count and a number`);
  return new Array<number>(Number(match[1] ?? 1)).fill(Number(match[2]));
};

/** Ascending indexes as ranges: `0-4,7`. */
export const encodeRanges = (indexes: readonly number[]): string => {
  const ranges: [number, number][] = [];
  for (const index of indexes) {
    const last = ranges.at(-1);
    if (last !== undefined && last[1] === index - 1) last[1] = index;
    else ranges.push([index, index]);
  }
  return ranges.map(([first, last]) => (first === last ? String(first) : `${first}-${last}`)).join(",");
};

export const decodeRanges = (packed: string): readonly number[] => {
  const indexes: number[] = [];
  for (const part of packed === "" ? [] : packed.split(",")) {
    const match = /^(\d+)(?:-(\d+))?$/.exec(part);
    if (match === null) throw new Error(`"${part}" is not an index or a range`);
    const last = Number(match[2] ?? match[1]);
    for (let index = Number(match[1]); index <= last; index++) indexes.push(index);
  }
  return indexes;
};

/** Reads a form of the query protocol into the parameters of the JSON protocol. */
import { SQS_PARAMETERS } from "../../domain/limits.ts";
import type { Refusal } from "../../domain/refusal.ts";
import { invalid, quoted, refuseAs } from "./errors.ts";

/** The parts of a parameter's name that are not read yet, and its value. */
type Field = readonly [path: readonly string[], value: string];

/** Of `SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.DataType`. */
const MOST_PARTS = 6;

/** The value is wrapped, because a caller's parameters may look like a refusal. */
export function readForm(text: string): { readonly value: unknown } | Refusal {
  const pairs = text.split("&", SQS_PARAMETERS + 1);
  if (pairs.length > SQS_PARAMETERS) return invalid(`a request may have ${SQS_PARAMETERS} parameters: split it`);
  const fields: Field[] = [];
  for (const pair of pairs) {
    const [name = ""] = pair.split("=", 1);
    try {
      fields.push([decode(name).split(".", MOST_PARTS), decode(pair.slice(name.length + 1))]);
    } catch {
      const detail = `${quoted(name)} must be percent-encoded UTF-8`;
      return name.endsWith("MessageBody") ? refuseAs("InvalidMessageContents", detail) : invalid(detail);
    }
  }
  return { value: objectOf(fields) };
}

/** `URLSearchParams` would silently replace bytes that are not UTF-8. */
const decode = (text: string): string => decodeURIComponent(text.replaceAll("+", " "));

const lists = /^((?:Message(?:System)?)?AttributeName|TagKey)s?$/;
const maps = /^((?:Message(?:System)?)?Attribute|Tag)s?$/;
const integers = /^(DelaySeconds|MaxNumberOfMessages|MaxResults|VisibilityTimeout|WaitTimeSeconds)$/;

const objectOf = (fields: readonly Field[]): Record<string, unknown> =>
  Object.fromEntries(byFirstPart(fields).map(([name, own]) => parameterOf(name, own)));

function parameterOf(name: string, fields: readonly Field[]): readonly [string, unknown] {
  if (name === "Entries" || name.endsWith("BatchRequestEntry")) return ["Entries", membersOf(fields).map(objectOf)];
  if (lists.test(name)) return [name.replace(lists, "$1s"), membersOf(fields).map(contentOf)];
  if (maps.test(name)) {
    const entries = membersOf(fields).map(objectOf);
    const pairs = entries.map(({ Name, Key = Name, Value = "" }) => [typeof Key === "string" ? Key : "", Value]);
    return [name.replace(maps, "$1s"), Object.fromEntries(pairs)];
  }
  const value = contentOf(fields);
  return [name, integers.test(name) && typeof value === "string" && /^-?\d+$/.test(value) ? Number(value) : value];
}

const contentOf = (fields: readonly Field[]): unknown =>
  fields.findLast(([path]) => path.length === 0)?.[1] ?? objectOf(fields);

/** A single member needs no number. A name without a value is an empty list. */
function membersOf(fields: readonly Field[]): readonly (readonly Field[])[] {
  const numbered = fields
    .filter(([path, value]) => path.length > 0 || value !== "")
    .map(([path, value]): Field => [/^\d+$/.test(path[0] ?? "") ? path : ["0", ...path], value]);
  return byFirstPart(numbered)
    .toSorted(([a], [b]) => Number(a) - Number(b))
    .map(([, own]) => own);
}

const byFirstPart = (fields: readonly Field[]): readonly (readonly [string, readonly Field[]])[] =>
  [...Map.groupBy(fields, ([[first = ""]]) => first)].map(([first, own]) => [
    first,
    own.map(([path, value]) => [path.slice(1), value]),
  ]);

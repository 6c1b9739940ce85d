/** Checks values against schemas. Refusals name the invalid field and say what is allowed. */
import type * as z from "zod";
import { didYouMean } from "../../client/src/nearest.ts";
import { ERRORS_PER_ANSWER, MESSAGES_PER_WORK } from "../domain/limits.ts";
import { type FieldError, isRefusal, type Refusal, refuseFields } from "../domain/refusal.ts";
import { isObject, refusingNull } from "./requests/fields.ts";

/** If the body has the wrong form, the refusal shows the schema's example. */
export const parseBody = <T>(schema: z.ZodType<T>, body: unknown): T | Refusal => {
  const parsed = isObject(body)
    ? parseWith(schema, body)
    : refuseFields({ path: "", message: "the body must be a JSON object" });
  if (!isRefusal(parsed) || !parsed.errors?.some(({ message }) => WRONG_FORM.test(message))) return parsed;
  const [example] = [schema.meta()?.examples].flat();
  return example === undefined
    ? parsed
    : {
        ...parsed,
        detail: `${parsed.detail.replace(/[^?]$/, "$&.")} A body looks like this: ${JSON.stringify(example)}`,
      };
};

const WRONG_FORM = /is required|is not a known field|must be (an object|a JSON object|a list)/;

/** `at` is the path of `value` in the request. */
export const parseWith = <T>(schema: z.ZodType<T>, value: unknown, at = ""): T | Refusal => {
  const result = schema.safeParse(value, { reportInput: true });
  return result.success ? result.data : refuseFields(...firstErrors(result.error.issues, at, schema));
};

/** Python, Go and Java send null for a field that is not set. It stays where the schema gives it a meaning. */
export const deleteNulls = (schema: z.core.$ZodType, value: unknown): void => {
  if (typeof value !== "object" || value === null) return;
  const def = definitionOf(schema);
  if (def.type === "nullable") deleteNulls(def.innerType, value);
  if (def.type === "union") for (const option of def.options) deleteNulls(option, value);
  if (def.type === "array" && Array.isArray(value) && value.length <= MESSAGES_PER_WORK) {
    for (const entry of value) deleteNulls(def.element, entry);
  }
  if (def.type !== "object" || !isObject(value)) return;
  for (const name in def.shape) {
    const field = def.shape[name];
    if (field === undefined) continue;
    if (value[name] !== null) deleteNulls(field, value[name]);
    else if (definitionOf(field).type !== "nullable" && !refusingNull.has(field)) delete value[name];
  }
};

const definitionOf = (schema: z.core.$ZodType): z.core.$ZodTypes["_zod"]["def"] => {
  const { def } = (schema as z.core.$ZodTypes)._zod;
  if (def.type === "optional" || def.type === "default") return definitionOf(def.innerType);
  return def.type === "pipe" ? definitionOf(def.out) : def;
};

/** The fields of the object at `path`, in any alternative of the schema. */
const fieldsAt = (schema: z.core.$ZodType | undefined, path: readonly PropertyKey[]): readonly string[] => {
  const def = schema && definitionOf(schema);
  const [first, ...rest] = path;
  if (def?.type === "nullable") return fieldsAt(def.innerType, path);
  if (def?.type === "union") return def.options.flatMap((option) => fieldsAt(option, path));
  if (def?.type === "array") return fieldsAt(def.element, rest);
  if (def?.type !== "object") return [];
  return first === undefined ? Object.keys(def.shape) : fieldsAt(def.shape[String(first)], rest);
};

const firstErrors = (issues: readonly z.core.$ZodIssue[], at: string, schema: z.core.$ZodType): readonly FieldError[] =>
  issues
    .slice(0, ERRORS_PER_ANSWER)
    .flatMap((issue) => fieldErrorsOf(issue, at, schema))
    .slice(0, ERRORS_PER_ANSWER);

const REMOVED: ReadonlyMap<string, string> = new Map([
  ["failIfLost", "has been removed, because a lost accept now always fails its branch: leave it out"],
  ["declared", "has been removed, because every queue now has its defaults: leave it out"],
  ["warnOfGroups", "has been removed, because a group now waits for its failed job: leave it out"],
]);

const fieldErrorsOf = (issue: z.core.$ZodIssue, at: string, schema: z.core.$ZodType): readonly FieldError[] => {
  const path = joinPath(at, issue.path);
  if (issue.code === "unrecognized_keys") {
    const known = fieldsAt(schema, issue.path);
    return issue.keys.slice(0, ERRORS_PER_ANSWER).map((key) => ({
      path: joinPath(path, [key]),
      message: REMOVED.get(key) ?? `is not a known field${known.includes(key) ? "" : didYouMean(key, known)}`,
    }));
  }
  if (issue.code === "invalid_union") {
    // The caller most likely meant the alternative that is right up to the deepest field, with the fewest errors.
    const [closest = []] = issue.errors.toSorted((a, b) => depthOf(b) - depthOf(a) || a.length - b.length);
    const nested = closest.slice(0, ERRORS_PER_ANSWER).map((one) => ({ ...one, path: [...issue.path, ...one.path] }));
    return firstErrors(nested, at, schema);
  }
  const isMissing = issue.code === "invalid_type" && issue.input === undefined && issue.path.length > 0;
  return [{ path, message: isMissing ? "is required" : uncapitalized(issue.message) }];
};

const depthOf = (issues: readonly z.core.$ZodIssue[]): number => Math.max(...issues.map(({ path }) => path.length));

const joinPath = (at: string, path: readonly PropertyKey[]): string =>
  path.reduce<string>((text, part) => {
    if (typeof part === "number") return `${text}[${part}]`;
    return text === "" ? String(part) : `${text}.${String(part)}`;
  }, at);

const uncapitalized = (text: string): string => text.charAt(0).toLowerCase() + text.slice(1);

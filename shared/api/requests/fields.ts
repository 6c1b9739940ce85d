/** Fields that several requests have. */
import * as z from "zod";
import { ERRORS_PER_ANSWER, HEADERS_BYTES, MESSAGES_PER_CALL, TEXT_LENGTH } from "../../domain/limits.ts";
import type { HeaderValue } from "../../domain/message.ts";
import { isName, NAME_SHAPE } from "../../domain/name.ts";

export const integer = (min: number, max: number) => {
  const error = `must be an integer from ${min} to ${max}`;
  return z.int({ error }).min(min, { error }).max(max, { error });
};

/** A delay that was computed from a time in the past is negative, and counts as 0. */
export const delayUpTo = (max: number) => {
  const error = `must be an integer from 0 to ${max}`;
  return z
    .int({ error })
    .max(max, { error })
    .overwrite((seconds) => (Number.isSafeInteger(seconds) ? Math.max(0, seconds) : seconds));
};

const TIME_SHAPE = { error: "must be a text such as 2030-01-31T09:00:00Z, or milliseconds since 1970" };

/** `epochMsOf` reads it. */
export const textOrEpochMs = z.union([z.string(TIME_SHAPE), z.number(TIME_SHAPE)]);

/** An integer in a query string. */
export const integerText = (min: number, max: number) => {
  const error = `must be an integer from ${min} to ${max}`;
  return z
    .string()
    .regex(/^\d{1,15}$/, { error })
    .transform(Number)
    .pipe(z.number().min(min, { error }).max(max, { error }));
};

/** The number of entries in one response of a list. */
export const pageLimit = integerText(1, 500).default(100);

export const flag = z.boolean({ error: "must be true or false" });

/** `kind` names the entries in errors. Zod checks the length before it looks at an entry. */
export const listOf = <T extends z.ZodType>(entry: T, kind: string, advice = "") => {
  const error = `must have 1 to ${MESSAGES_PER_CALL} ${kind}`;
  return z
    .array(entry, { error: `must be a list of 1 to ${MESSAGES_PER_CALL} ${kind}${advice}` })
    .min(1, { error })
    .max(MESSAGES_PER_CALL, { error });
};

const text = z.string({ error: "must be a string" });

export const nameText = text.refine(isName, { error: NAME_SHAPE });

const LONE_SURROGATE = "must be valid Unicode: it contains half of a surrogate pair";

/** Text that can be encoded in UTF-8. */
export const unicode = (any: z.ZodString) => any.refine((value) => value.isWellFormed(), { error: LONE_SURROGATE });

export const textUpTo = (length: number) =>
  unicode(text.max(length, { error: `must have at most ${length} characters` }));

const TEXT_SHAPE = `must have 1 to ${TEXT_LENGTH} characters`;

/** Ids and other short fields of a message. */
export const shortText = unicode(text.min(1, { error: TEXT_SHAPE }).max(TEXT_LENGTH, { error: TEXT_SHAPE }));

/** Why a message or a branch is rejected or decided. Often an error text that was cut inside a character. */
export const reasonText = text
  .max(1024, { error: "must have at most 1024 characters" })
  .overwrite((value) => value.toWellFormed());

/** `parse` returns undefined for a wrong text. */
export const parsedText = <T>(parse: (text: string) => T | undefined, error: string) =>
  z.string({ error }).transform((value, context): T => {
    const parsed = parse(value);
    if (parsed !== undefined) return parsed;
    context.addIssue({ code: "custom", message: error });
    return z.NEVER;
  });

/** List cursors. Callers send them back unchanged, so their format can change at any time. */
export const encodeCursor = (position: string): string => Buffer.from(position).toString("base64url");

/** `parse` returns undefined for a text that is not a cursor of this list. */
export const cursorText = <T>(parse: (position: string) => T | undefined) =>
  parsedText(
    (cursor) => parse(Buffer.from(cursor, "base64url").toString("utf8")),
    "must be a cursor that an earlier response returned",
  );

/** Optional fields for which null is an error. For all others it means that they are absent. */
export const refusingNull = z.registry();

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

export const isScalar = (value: unknown): value is HeaderValue =>
  typeof value === "string" || typeof value === "number" || typeof value === "boolean";

const TOO_LARGE = `must have at most ${HEADERS_BYTES} bytes as JSON`;

/** An object of scalars; `kinds` describes one in errors. Not `z.record`, which ignores a field named `__proto__`. */
export const scalars = <V>(isAllowed: (value: unknown) => value is V, kinds: string) => {
  const errorOf = (name: string, value: unknown): string | undefined => {
    if (!isAllowed(value)) return `must be ${kinds}`;
    if (!name.isWellFormed() || (typeof value === "string" && !value.isWellFormed())) return LONE_SURROGATE;
    const isRounded = typeof value === "number" && !Number.isFinite(value);
    return isRounded ? "is a number that a 64-bit float would change: send it as a string" : undefined;
  };
  return z
    .custom<Readonly<Record<string, V>>>(isObject, { error: `must be an object in which each value is ${kinds}` })
    .superRefine((object, context) => {
      const names = Object.keys(object);
      if (names.length > HEADERS_BYTES) return context.addIssue(TOO_LARGE);
      for (const name of names) {
        const message = errorOf(name, object[name]);
        if (message !== undefined) context.addIssue({ code: "custom", path: [name], message });
        if (context.issues.length === ERRORS_PER_ANSWER) return;
      }
      // Only scalars are safe to stringify: deep nesting overflows the stack.
      if (context.issues.length === 0 && Buffer.byteLength(JSON.stringify(object)) > HEADERS_BYTES) {
        context.addIssue(TOO_LARGE);
      }
    });
};

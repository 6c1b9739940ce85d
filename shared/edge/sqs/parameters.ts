/** The parameters of the actions. Unknown ones are ignored, as in SQS. */
import * as z from "zod";
import { cursorText, integer, isObject } from "../../api/requests/fields.ts";
import { deleteNulls, parseWith } from "../../api/validation.ts";
import {
  LEASE_SECONDS_MAX,
  LIFETIME_SECONDS_MAX,
  SQS_ENTRIES,
  SQS_LIST_LENGTH,
  WAIT_SECONDS_MAX,
} from "../../domain/limits.ts";
import { isName } from "../../domain/name.ts";
import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import { missing } from "./errors.ts";

export function parse<T>(schema: z.ZodType<T>, parameters: object): T | Refusal {
  deleteNulls(schema, parameters);
  const parsed = parseWith(schema, parameters);
  const isMissing = isRefusal(parsed) && parsed.errors?.some(({ message }) => message === "is required");
  return isMissing ? missing(parsed.detail) : parsed;
}

const text = z.string({ error: "must be a string" });

const TOO_LONG = `must have at most ${SQS_LIST_LENGTH} entries`;

const texts = z.array(text, { error: "must be a list" }).max(SQS_LIST_LENGTH, { error: TOO_LONG }).default([]);

/** A `Map`, because the caller chooses the keys: `__proto__` is a valid one. `z.map` would add to the code of all functions. */
const mapOf = <T>(value: z.ZodType<T>) =>
  z
    .custom<object>(isObject, { error: "must be a map" })
    .refine((object) => Object.keys(object).length <= SQS_LIST_LENGTH, { error: TOO_LONG })
    .transform((object) => Object.entries(object).map(([Name, Value]): unknown => ({ Name, Value })))
    .pipe(z.array(z.object({ Name: text, Value: value })) as z.ZodType<{ Name: string; Value: T }[], unknown[]>)
    .transform((entries) => new Map(entries.map(({ Name, Value }) => [Name, Value])))
    .default(() => new Map());

export const none = z.object({});

export const named = z.object({ QueueName: text });

export const withAttributes = z.object({ Attributes: mapOf(text) });

export const withTags = z.object({ Tags: mapOf(text) });

export const withTagKeys = z.object({ TagKeys: texts });

export const withAttributeNames = z.object({ AttributeNames: texts });

/** The JSON protocol has `tags`. */
export const newQueue = z.object({ ...named.shape, ...withAttributes.shape, ...withTags.shape, tags: mapOf(text) });

export const listing = z.object({
  QueueNamePrefix: text.default(""),
  MaxResults: integer(1, SQS_LIST_LENGTH).optional(),
  NextToken: cursorText((name) => (isName(name) ? name : undefined)).optional(),
});

const attribute = z.object({ DataType: text.nullish(), StringValue: text.nullish(), BinaryValue: text.nullish() });

export type GivenAttribute = z.output<typeof attribute>;

const id = text.regex(/^[!-~]{1,128}$/, { error: "must be 1 to 128 visible ASCII characters" });

export const sending = z.object({
  MessageBody: text,
  DelaySeconds: integer(0, LIFETIME_SECONDS_MAX).optional(),
  MessageAttributes: mapOf(attribute),
  MessageSystemAttributes: mapOf(attribute),
  MessageGroupId: id.optional(),
  MessageDeduplicationId: id.optional(),
});

export type Sending = z.output<typeof sending>;

const visibility = integer(0, LEASE_SECONDS_MAX);

export const receiving = z.object({
  MaxNumberOfMessages: integer(1, SQS_ENTRIES).default(1),
  WaitTimeSeconds: integer(0, WAIT_SECONDS_MAX).optional(),
  VisibilityTimeout: visibility.optional(),
  AttributeNames: texts,
  MessageSystemAttributeNames: texts,
  MessageAttributeNames: texts,
});

export type Receiving = z.output<typeof receiving>;

export const deleting = z.object({ ReceiptHandle: text });

export const hiding = z.object({ ReceiptHandle: text, VisibilityTimeout: visibility });

import * as z from "zod";
import { parseCounter } from "../domain/counter.ts";
import type { StoreStatus } from "../domain/store-status.ts";

/** `parse` returns undefined for a wrong value; `words` describe a right one. */
const field = <T>(words: string, parse: (value: unknown) => T | undefined) =>
  z.unknown().transform((value, context): T => {
    const parsed = parse(value);
    if (parsed !== undefined) return parsed;
    const problem = value === undefined ? "is missing: it must be" : "must be";
    context.addIssue({ code: "custom", message: `${problem} ${words}` });
    return z.NEVER;
  });

const orNull = <T>(words: string, parse: (value: unknown) => T | undefined) =>
  field(`${words}, or null`, (value): T | null | undefined => (value === null ? null : parse(value)));

const oneOf = <T extends string>(...words: readonly T[]) =>
  field(`one of ${words.join(", ")}`, (value) => words.find((word) => word === value));

const id = [
  "a text of 1 to 255 characters",
  (value: unknown) => (typeof value === "string" && value.length > 0 && value.length <= 255 ? value : undefined),
] as const;
const counter = [
  "a decimal string from 0 to 18446744073709551615",
  (value: unknown) => (typeof value === "string" ? parseCounter(value) : undefined),
] as const;
const time = field("a time in ISO 8601", (value) =>
  typeof value === "string" && !Number.isNaN(Date.parse(value)) ? value : undefined,
);

const member = z.object(
  {
    storeId: field(...id),
    table: field(...id),
    endpoint: field(...id).exactOptional(),
    region: field(...id).exactOptional(),
    role: oneOf("primary", "replica"),
    state: oneOf("in-sync", "joining", "away"),
    told: field(...counter).exactOptional(),
  },
  { error: "must be an object" },
);

/**
 * A store's status in the form of `statusDocument`. `role`, `members` and `readAt` may be missing; every other field must be
 * there, and is null if it does not apply. Unknown fields are ignored.
 */
export const storeStatusDocument: z.ZodType<StoreStatus> = z
  .object(
    {
      storeId: orNull(...id),
      clusterId: orNull(...id),
      changeCounter: field(...counter),
      configChange: orNull(...counter),
      configId: orNull(...id),
      changeCounterAtConfigChange: orNull(...counter),
      role: oneOf("primary", "replica").default("primary"),
      state: oneOf("empty", "dirty", "clean"),
      shutdownId: orNull(...id),
      changeCounterAtShutdown: orNull(...counter),
      members: z.array(member, { error: "must be a list" }).default([]),
      readAt: time.default(""),
    },
    { error: "must be a status document, a JSON object" },
  )
  .superRefine((status, context) => {
    const refuse = (path: string, message: string) => context.addIssue({ code: "custom", path: [path], message });
    // `configId` may be null in a cluster; it then equals no other id.
    for (const fields of [
      ["clusterId", "configChange", "changeCounterAtConfigChange"],
      ["shutdownId", "changeCounterAtShutdown"],
    ] as const) {
      const given = fields.filter((name) => status[name] !== null);
      const missing = given.length === 0 ? [] : fields.filter((name) => status[name] === null);
      for (const name of missing) refuse(name, `is null, but ${given.join(", ")} is not`);
    }
    if (status.state === "clean" && status.shutdownId === null) {
      refuse("shutdownId", "must be given, because the state is clean");
    }
    if (status.state === "empty" && status.clusterId !== null) {
      refuse("state", "is empty, which a store of a cluster is not");
    }
  });

import * as z from "zod";
import {
  COMMANDS_MAX,
  DATABASE_NAME_LENGTH,
  SENDER_LENGTH,
  SESSION_TIMEOUT_SECONDS_MAX,
  WAIT_SECONDS_MAX,
} from "../../domain/limits.ts";
import type { Heartbeat } from "../../domain/outbox.ts";
import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import { parseWith } from "../validation.ts";
import { integer, integerText } from "./fields.ts";
import { flagText } from "./queues.ts";

export const sessionBody = z.strictObject({ timeoutSeconds: integer(1, SESSION_TIMEOUT_SECONDS_MAX).optional() });

/** The client sends no larger number. */
const HEARTBEAT_NUMBER_MAX = 1e10;

/** A later client may add fields, and its recovery must not fail for that. */
const heartbeat = z.object({
  // A name is only a label, so a wrong one is corrected instead of refused.
  name: z.string().transform((name) =>
    name
      .replace(/\p{Cc}/gu, " ")
      .slice(0, DATABASE_NAME_LENGTH)
      .toWellFormed(),
  ),
  waiting: integerText(0, HEARTBEAT_NUMBER_MAX),
  setAside: integerText(0, HEARTBEAT_NUMBER_MAX),
  more: z
    .enum(["true", "false"], { error: "must be true or false" })
    .default("false")
    .transform((text) => text === "true"),
  oldestAgeSeconds: integerText(0, HEARTBEAT_NUMBER_MAX),
  periodSeconds: integerText(1, HEARTBEAT_NUMBER_MAX).optional(),
  trouble: z.enum(["refused", "failing", "none"]).optional().catch("failing"),
});

/** The callers that have no name: a JWT or a role is missing, or a local service has made the role up. */
const NAMELESS = /^anonymous$|^arn:aws:iam::0{12}:user\/local$/;

export const parseHeartbeat = (header: string, principal: string): Heartbeat | Refusal => {
  const fields = parseWith(heartbeat, Object.fromEntries(new URLSearchParams(header)), "headers.Cairn-Heartbeat");
  if (isRefusal(fields) || NAMELESS.test(principal)) return fields;
  return { ...fields, sender: principal.slice(-SENDER_LENGTH) };
};

const redoLog = z.enum(["on", "off"], { error: "must be on or off" }).transform((text) => ({ isOn: text === "on" }));

export const parseRedoLog = (header: string | undefined): { readonly isOn?: boolean } | Refusal =>
  header === undefined ? {} : parseWith(redoLog, header, "headers.Cairn-Redo-Log");

export const syncBody = z.strictObject({ waitSeconds: integer(0, WAIT_SECONDS_MAX).default(WAIT_SECONDS_MAX) });

export const completionsQuery = z.strictObject({
  after: integerText(0, COMMANDS_MAX).default(0),
  waitSeconds: integerText(0, WAIT_SECONDS_MAX).default(0),
});

export const detachQuery = z.strictObject({
  abandon: flagText.describe(
    "For a client that is gone: also rolls back the idle branches in which the session has worked, at any epoch.",
  ),
});

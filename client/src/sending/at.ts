/**
 * The service and the outbox know only delays. So the client turns `at` into the whole seconds that remain by its own clock, which
 * works with each version of both. A delay never begins before it was calculated, so the job can be late, but not early.
 */
import { inspect } from "node:util";
import { isDate } from "node:util/types";
import type { MessageInput } from "../api.ts";
import { wrongOption } from "../errors.ts";
import { LIFETIME_SECONDS, type SendOptions } from "../message.ts";
import { epochMsOf } from "../times.ts";

/**
 * What a send takes: the optional fields of its message, and a time.
 *
 * `at` is no part of `SendOptions`, because programs spread those into the options of a timer, where `at` excludes `cron`.
 */
export interface SendAtOptions extends SendOptions {
  /**
   * No consumer gets the message before this time, by the sender's clock: a date, a text in ISO 8601 with `Z` or an offset, or
   * milliseconds since 1970. A time in the past is due at once. It can't be used with `delaySeconds`. Default: none.
   */
  readonly at?: Date | string | number | undefined;
}

const dueTimes = new WeakMap<MessageInput, number>();

/** Undefined if the send has no `at`. As for each option of a message, null counts as absent. */
export const dueAtMsOf = (at: unknown, delaySeconds: unknown): number | undefined => {
  if (at === undefined || at === null) return undefined;
  if (delaySeconds !== undefined && delaySeconds !== null) {
    throw wrongOption("at", "a send can't have both at and delaySeconds: leave one of them out");
  }
  const ms = epochMsOf(typeof at === "number" ? at : String(isDate(at) ? at.toJSON() : at));
  if (typeof ms !== "number") throw wrongOption("at", `at ${ms.fault}, not ${inspect(at)}`);
  if (secondsUntil(ms) <= LIFETIME_SECONDS) return ms;
  throw wrongOption("at", `at must be at most ten years ahead, not ${inspect(at)}`);
};

export const delayedUntil = (message: MessageInput, dueAtMs: number | undefined): MessageInput => {
  if (dueAtMs === undefined) return message;
  const delayed = { ...message, delaySeconds: secondsUntil(dueAtMs) };
  dueTimes.set(delayed, dueAtMs);
  return delayed;
};

/** For a message that has waited in memory. Otherwise it would be late by as long as its transaction has run. */
export const withRemainingDelay = (message: MessageInput): MessageInput => delayedUntil(message, dueTimes.get(message));

const secondsUntil = (dueAtMs: number): number => Math.max(0, Math.ceil((dueAtMs - Date.now()) / 1_000));

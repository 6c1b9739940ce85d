/** Timers: messages that are enqueued later, once or by a cron expression. Until then they can be changed by their key. */
import type { Message } from "./message.ts";

export interface Cron {
  readonly expression: string;
  readonly timeZone: string;
}

export type When = { readonly atMs: number } | { readonly inSeconds: number } | { readonly cron: Cron };

/** What a caller asks for. Without `set`, the timer is cancelled. */
export interface TimerChange {
  readonly queue: string;
  readonly key: string;
  readonly set?: { readonly message: Message; readonly when: When };
  /** What precedes the names of its fields in the request, such as `timers[2].`. */
  readonly path: string;
}

/** The message that a timer enqueues. Headers reach every consumer: also push targets, SQS clients and older clients. */
export const firedMessage = ({ body, properties }: Message, key: string, dueAtMs: number): Message => ({
  body,
  properties: {
    ...properties,
    headers: { ...properties.headers, "cairn-timer": key, "cairn-scheduled-at": new Date(dueAtMs).toISOString() },
  },
});

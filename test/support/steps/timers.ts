import type { Cancelled, Scheduled, Timer, TimerPage } from "../../../client/src/api.ts";
import { timerPath } from "../../../shared/diagnosis/paths.ts";
import type { Client } from "../http/client.ts";
import { drain } from "./moves.ts";

/** The calls on the timers of one queue. Without another `message`, its body is the key. */
export const timersOn = (c: Client, queue: string) => ({
  set: (key: string, body: object, headers: Readonly<Record<string, string>> = {}) =>
    c.call<Scheduled>("PUT", timerPath(queue, key), { body: { message: { body: key }, ...body }, headers }),
  get: (key: string) => c.call<Timer>("GET", timerPath(queue, key)),
  cancel: (key: string, headers: Readonly<Record<string, string>> = {}) =>
    c.call<Cancelled>("DELETE", timerPath(queue, key), { headers }),
  list: (query = "") => c.call<TimerPage>("GET", `/queues/${queue}/timers${query}`),
  /** Takes the messages off the queue. */
  fired: async () => (await drain(c, queue)).map(({ body }) => body),
});

/** Entries of `timers` in the work of a branch. */
export const scheduling = (queue: string, key: string, inSeconds: number, body = key) => ({
  queue,
  key,
  message: { body },
  inSeconds,
});

export const cancelling = (queue: string, key: string) => ({ queue, key, cancel: true });

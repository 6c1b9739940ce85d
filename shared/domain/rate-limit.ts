/** The windows of a rate limit. They begin at multiples of their length, so processes agree on them without asking each other. */
import type { RateLimit } from "./optional-settings.ts";

export interface RateWindow {
  readonly startMs: number;
  readonly endMs: number;
  /** The messages that consumers may get in it. */
  readonly quota: number;
}

export const windowAt = ({ messages, seconds }: RateLimit, nowMs: number): RateWindow => {
  const startMs = nowMs - (nowMs % (seconds * 1000));
  return { startMs, endMs: startMs + seconds * 1000, quota: messages };
};

/** The service's limits, as far as the client keeps them on its own. */
import { wrongOption } from "../errors.ts";
import { PER_TENANT_MAX } from "../message.ts";

export const MESSAGES_PER_CALL = 500;
export const PER_GROUP_MAX = 10;
export const BRANCHES_PER_CALL = 25;
/** The service takes no longer time in the timing of a run. */
export const RUN_TIMING_MS_MAX = 3_600_000;
/** The records of messages, keys and queues that the commit of a pack may change. */
export const RECORDS_PER_PACK = 91;
export const MESSAGES_PER_RECORD = 100;
export const LANES_PER_QUEUE = 4;
/** The service takes 1 MiB, with their xids. */
export const BYTES_OF_BRANCHES = 1_000_000;
export const DEDUPLICATION_IDS_PER_CALL = 90;
/** The service takes 5 MiB, with escapes counted twice. */
export const BYTES_PER_CALL = 2_000_000;
export const REASON_LENGTH = 1024;
export const RESULT_BYTES = 16 * 1024;
/** About 45 fit. The rest is room for the messages that the handler sends. */
export const RESULTS_PER_TRANSACTION = 40;
export const PROGRESS_BYTES = 512;
/** Of one call. The service takes 5 MiB, and counts a quote in a value four times. */
export const BYTES_OF_RESULTS = 1_000_000;
export const WAIT_SECONDS_MAX = 20;

export const BODY_BYTES = 1024 * 1024;
export const TIMER_BODY_BYTES = 16 * 1024;

/** Of all headers of a message, as JSON. */
export const HEADERS_BYTES = 16 * 1024;

export const bodyTooLarge = (): Error =>
  wrongOption(
    "body",
    `a body may have ${BODY_BYTES} bytes: store a larger one elsewhere, and send its address`,
    "payload-too-large",
  );

/** Whether this can be a key, a group or an id. Like the service, this counts code points, so an emoji is one character. */
export const isShortText = (value: unknown): value is string =>
  typeof value === "string" && /^\P{Surrogate}{1,255}$/u.test(value);

/**
 * The service counts in whole seconds. Rounding up makes no delay, lease or lifetime shorter than was asked for.
 * A negative delay has passed, and becomes 0.
 */
export const withWholeSeconds = <T extends object>(fields: T): T => {
  let rounded = fields;
  for (const [name, value] of Object.entries(fields)) {
    if (!Number.isFinite(value) || !name.endsWith("Seconds")) continue;
    if (value % 1 > 0) rounded = { ...rounded, [name]: Math.ceil(value) };
    if (value < 0 && (name === "delaySeconds" || name === "inSeconds")) rounded = { ...rounded, [name]: 0 };
  }
  return rounded;
};

/** In JSON, `NaN` and `Infinity` would become null. That removes the limit of a queue, and gives a message the queue's limit. */
export const checkPerTenant = (limit: unknown): void => {
  if (typeof limit !== "number" || Number.isFinite(limit)) return;
  throw wrongOption("maxPerTenant", `maxPerTenant must be an integer from 1 to ${PER_TENANT_MAX}, not ${limit}`);
};

/** Learns how many messages fit one prepare. That depends on their records, which only the service knows. */
export class SizeThatFits {
  readonly #most: number;
  #size: number;

  constructor(most: number) {
    this.#most = Math.min(most, MESSAGES_PER_CALL);
    this.#size = this.#most;
  }

  get size(): number {
    return Math.floor(this.#size);
  }

  wasRefused(count: number): void {
    this.limitTo(Math.ceil(count / 2));
  }

  limitTo(count: number): void {
    this.#size = Math.min(this.#size, count);
  }

  /** Grows slowly, so that about one prepare in fifteen is refused while the messages stay alike. */
  hasFit(count: number): void {
    if (count >= this.size) this.#size = Math.min(this.#size * 1.05, this.#most);
  }

  reset(): void {
    this.#size = this.#most;
  }
}

/**
 * A failure counts as an attempt, unless an outage (`outages.ts`) or another message of its batch may be the cause. A
 * batch can't be split if its COMMIT has failed, or if its handler was interrupted or has thrown `RetryLater`. All its
 * messages then return without a count, and run one at a time.
 *
 * A handler of `queue.consume` can accept its message in a `db.transaction` of its own. If that commit fails, the
 * attempt counts, and the message returns after the default delay, whatever `retryDelaySeconds` says.
 */

import { isUnavailable, Reject, RetryLater } from "../errors.ts";
import type { Message, Redelivery } from "../message.ts";
import type { Parts } from "../parts.ts";
import { reasonOf } from "../reason.ts";
import { withJitter } from "../retry-policy.ts";
import { Controls, type HandlerControls } from "./controls.ts";
import { hasLease, INTERRUPTIONS } from "./interruptions.ts";
import type { Leased } from "./leases.ts";
import { type Excuse, Outages, type Watched } from "./outages.ts";
import type { Read } from "./reading.ts";

export interface Item<T> extends Read<T> {
  readonly leased: Leased;
  /** This is the last delivery that the consumer's `maxDeliveries` allows. */
  readonly isLast: boolean;
  /** That limit, if it is above the queue's. A release tells it to the service. */
  readonly raisedLimit?: number | undefined;
}

export type Report = (error: unknown, message?: Message) => void;

/** A call of the handler, or of its transaction, that has failed. */
export interface Failure<T> {
  readonly items: readonly Item<T>[];
  readonly error: unknown;
  /** The user's handler has seen the messages. */
  readonly hasStarted: boolean;
}

export interface Verdict {
  readonly excuse?: Excuse | undefined;
  readonly redelivery: Redelivery;
  /** The message's last delivery has failed, for this reason. */
  readonly rejection?: string;
}

/** So many excuses in a row make one delivery, because the message may be their cause. A dispatcher counts in the same way. */
const EXCUSES_PER_DELIVERY = 8;
const LONGEST_EXCUSED_SECONDS = 30;
/** Other consumers may take the suspects, so they are not always seen again. */
const SUSPECTS_REMEMBERED = 10_000;
/** A message returns at once, so only the latest reasons are needed. */
const REASONS_REMEMBERED = 1_000;

/** Decides for all kinds of consumer whether a failure uses up a delivery, and when the message returns. */
export class Failures<T> {
  readonly controls: Controls<T>;
  readonly outages: Outages;
  /** The messages that have failed without using up a delivery, by sequence, and how often each was excused. */
  readonly #suspects = new Map<string, number>();
  /** Why last deliveries have failed, by sequence and number. If a COMMIT fails, the rollback returns its message before it can be rejected. */
  readonly #lastReasons = new Map<string, string>();

  constructor(controls: HandlerControls<T>, database: Watched | undefined, parts?: Parts) {
    this.controls = new Controls(controls);
    this.outages = new Outages(database, parts);
  }

  /** A message that has failed before must not take a batch with it. */
  isSuspect({ form, wasReturned }: Leased): boolean {
    return form.deliveryCount > 1 || wasReturned === true || this.#suspects.has(form.sequence);
  }

  /** It may have ended a process or the database, and its next failure is decisive. It must run without others that are at risk. */
  mustRunAlone({ form }: Leased): boolean {
    return form.alone === true || this.#suspects.get(form.sequence) === EXCUSES_PER_DELIVERY - 1;
  }

  /** Another crash would make it a dead letter, or it has had a part in an outage. */
  isAtRisk({ form }: Leased): boolean {
    return form.alone === true || form.lastDelivery === true || Boolean(this.#suspects.get(form.sequence));
  }

  /** Its batch has failed, and any of the messages may be the cause. So they return one at a time. */
  suspect(leased: Leased): void {
    this.#remember(leased, 0);
  }

  forget({ form }: Leased): void {
    this.#suspects.delete(form.sequence);
  }

  /** Applies the consumer's own limit. A job that a crash has taken past it still runs, because it may be only a victim. */
  itemOf(leased: Leased, message: Message<T>, report: Report): Item<T> {
    const { stuck, stuckCause, declared } = leased.form;
    const limit = this.controls.maxDeliveries(message, report);
    if (stuck || limit === undefined) return { leased, message, isLast: stuck === true };
    const { lastDelivery: _, ...rest } = message;
    const isLast = message.deliveryCount >= limit;
    const raisedLimit = limit > (declared?.maxDeliveries || Number.POSITIVE_INFINITY) ? limit : undefined;
    return { leased, message: isLast && !stuckCause ? { ...rest, lastDelivery: true } : rest, isLast, raisedLimit };
  }

  /** Why the last delivery has failed, if the message has returned before this consumer could reject it. */
  reasonAfterLast({ form }: Leased): string | undefined {
    return form.stuck ? undefined : this.#lastReasons.get(`${form.sequence} ${form.deliveryCount - 1}`);
  }

  async judge({ items, error, hasStarted }: Failure<T>, report: Report): Promise<Verdict> {
    const { leased, message, isLast } = items[0] as Item<T>;
    if (!items.every((item) => hasLease(item.leased)))
      return { redelivery: leased.countsIfBlocked && items.length === 1 ? {} : { countDelivery: false } };
    const reason = reasonOf(error);
    const blame = leased.interruption && INTERRUPTIONS[leased.interruption].blame;
    const excuse = error instanceof RetryLater ? undefined : await this.outages.excuseFor(error, hasStarted, blame);
    const uncounted = (delaySeconds: number): Verdict => ({
      excuse,
      redelivery: { delaySeconds, countDelivery: false, reason },
    });
    if (!hasStarted) return uncounted(0);
    if (items.length > 1) for (const item of items) this.suspect(item.leased);
    if (error instanceof RetryLater) return uncounted(error.seconds);
    if (items.length > 1) return uncounted(excuse === undefined ? 0 : 1);
    // A message can end a database, but not Cairn.
    if (excuse === "untried" && isUnavailable(error)) return uncounted(1);
    const excuses = this.#suspects.get(leased.form.sequence) ?? 0;
    // The dispatcher has the count of a pushed message, which other executions of the function may have had.
    const counts = excuse === "blocked" ? leased.countsIfBlocked : undefined;
    if (excuse !== undefined && !(counts ?? excuses === EXCUSES_PER_DELIVERY - 1)) {
      if (counts === undefined) this.#remember(leased, excuses + 1);
      return uncounted(withJitter(Math.min(2 ** excuses, LONGEST_EXCUSED_SECONDS)));
    }
    this.forget(leased);
    if (error instanceof Reject) return { redelivery: { reason } };
    if (isLast) {
      if (this.#lastReasons.size > REASONS_REMEMBERED) this.#lastReasons.clear();
      this.#lastReasons.set(`${leased.form.sequence} ${message.deliveryCount}`, reason);
      return { redelivery: { reason }, rejection: reason };
    }
    const delaySeconds = this.controls.delaySeconds(message, error, report);
    return { excuse: counts ? excuse : undefined, redelivery: { delaySeconds, reason } };
  }

  #remember({ form }: Leased, excuses: number): void {
    if (this.#suspects.size > SUSPECTS_REMEMBERED) this.#suspects.clear();
    this.#suspects.set(form.sequence, excuses);
  }
}

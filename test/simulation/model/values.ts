/** The values in the reference broker. */
import type { ProblemCode } from "../../support/http/problems.ts";
import type { QueueSettings } from "../../support/http/shapes.ts";

export type Refused = ProblemCode | undefined;
export type Verdict = ProblemCode | `XA_${string}` | `other-outcome XA_${string}`;

export interface Ref {
  readonly name: string;
  readonly epoch: number;
}

export type Headers = Readonly<Record<string, string | number>>;

export interface Message {
  readonly body: string;
  readonly ttlMs: number;
  readonly delayMs: number;
  readonly deduplicationId: string | undefined;
  readonly group?: string;
  /** A dead letter keeps it, but is no member until it is redriven. */
  readonly cohort?: string | undefined;
  readonly headers?: Headers;
  /** Its delivery mode. A transient message is only persisted if its queue requires it. */
  readonly isTransient?: boolean;
  /** The original queue of a dead letter. */
  readonly origin?: string;
  /** -1 until a response shows it. */
  partition: number;
  state: "new" | "available" | "leased" | "held" | "gone";
  id?: string;
  sequence?: bigint;
  deliveries: number;
  visibleAtMs: number;
  putAtMs: number;
  expiresAtMs: number;
  dropAtMs: number;
  lease?: { expiresAtMs: number; readonly by: Ref | undefined } | undefined;
  holder?: Branch | undefined;
  /** It has expired, but may still be in the table until a call or the scheduled job finds it. */
  hasExpired?: boolean;
  hasLeaseRunOut?: boolean;
  /** It has last become available at the end of a delay. */
  hasPaused?: boolean;
  /** It has failed for good, and no dead-letter queue has taken it. */
  isStuck?: boolean;
}

/** How a message leaves its queue. With any other end than the first five, it moves to the dead-letter queue, if there is one. */
export type End =
  | "accepted"
  | "purged"
  | "evicted"
  | "moved"
  | "retention"
  | "rejected"
  | "expired"
  | "max-deliveries"
  | "queue-deleted";

export interface Queue {
  readonly name: string;
  readonly settings: Required<QueueSettings>;
  readonly deduplicationIds: Map<string, { readonly message: Message; readonly untilMs: number }>;
  messages: Message[];
  deletedAtMs?: number;
  enqueued: number;
  /** Messages that a commit dropped, because their deduplication id was used after they were added to the branch. */
  readonly repeats: Message[];
  readonly settled: Message[];
  readonly dead: Message[];
}

export interface Session extends Ref {
  timeoutSeconds: number;
  expiresAtMs: number;
  isClosed: boolean;
}

export interface Outcome {
  readonly state: string;
  readonly isRepeatable: boolean;
  readonly untilMs: number;
  readonly work?: string | undefined;
}

export type Verb = "prepare" | "onePhase" | "commit" | "rollback" | "decideCommit" | "decideRollback" | "forget";

export interface Delivery {
  readonly message: Message;
  readonly queue: Queue;
  lease: Message["lease"];
}

export interface Branch {
  state: "open" | "rollback-only" | "timed-out" | "prepared" | "heuristically-committed" | "heuristically-rolled-back";
  /** Empty if one call without a session brought all of its work. */
  readonly startedBy: string;
  /** That call's work. */
  readonly work?: string;
  readonly workers: Ref[];
  readonly adds: Placed[];
  readonly removes: Placed[];
  associations: { readonly name: string; readonly epoch: number; isSuspended: boolean }[];
  timeoutSeconds: number;
  deadlineMs: number;
}

/** The whole work of a branch, as one call brings it. */
export interface WholeWork {
  /** Identifies the work: a retry has the same text. */
  readonly text: string;
  /** Undefined if there is no such queue. */
  readonly queue: Queue | undefined;
  readonly adds: readonly Message[];
  readonly deliveries: readonly Delivery[];
}

/** A copy of a message on one queue. */
export interface Placed {
  readonly queue: Queue;
  readonly message: Message;
}

export interface Binding {
  readonly queue: Queue;
  readonly bindingKey: string;
  readonly arguments: Readonly<Record<string, string | number | null>>;
}

export interface Exchange {
  readonly type: "direct" | "fanout" | "topic" | "headers";
  readonly alternate: string | null;
  bindings: readonly Binding[];
  unroutable: number;
}

/** Messages that the scheduled job will move to their dead-letter queue, in order. */
export interface Due {
  readonly target: string;
  readonly from: Queue;
  readonly messages: readonly Message[];
  readonly reason: string;
}

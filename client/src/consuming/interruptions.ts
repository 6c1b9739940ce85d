/**
 * A handler ends by returning, by throwing, or because something interrupts it. JavaScript can't stop a function, so an interruption
 * only aborts the message's signal, which also rolls its transaction back. The handler may run on. The table below says what each kind
 * of consumer then does. Only `interrupt` aborts a signal, and only `Attempt` waits for a handler.
 * A pushed function has no lease to wait for, so it waits until its own deadline instead.
 */

interface Consequences {
  /** The lease is renewed for as long as the consumer waits for the handler, and the consumer then releases the message. */
  readonly keepsLease: boolean;
  /** For how many leases the handler keeps its slot, and `stop` waits for it. */
  readonly patience: number;
  /** `message`: the attempt counts. `busy`: each eighth counts. Otherwise the error decides, if the consumer still has the lease. */
  readonly blame?: "message" | "busy";
}

const UNTIL_IT_ENDS = Number.POSITIVE_INFINITY;

const TABLE = {
  timeout: { keepsLease: true, patience: 0 },
  /** The time limit of a handler without a transaction. */
  overdue: { keepsLease: true, patience: UNTIL_IT_ENDS },
  cancel: { keepsLease: false, patience: 1 },
  "lost lease": { keepsLease: false, patience: 1 },
  /** Another message of its transaction was cancelled, or has lost its lease. */
  sibling: { keepsLease: true, patience: 1 },
  "lost connection": { keepsLease: true, patience: UNTIL_IT_ENDS, blame: "busy" },
  /** The database has ended the transaction, because the handler has left it idle for too long. */
  "idle timeout": { keepsLease: true, patience: UNTIL_IT_ENDS, blame: "message" },
  /** The time of `stop` or of a function is over. Its caller releases the messages. */
  deadline: { keepsLease: false, patience: 0 },
} satisfies Record<string, Consequences>;

export type Interruption = keyof typeof TABLE;

export const INTERRUPTIONS: Readonly<Record<Interruption, Consequences>> = TABLE;

/** A message that a handler has, or is about to get. */
export interface Interruptible {
  /** The controller of `message.signal`. */
  readonly lost: AbortController;
  /** The first one, unless a later one has taken the lease. */
  interruption?: Interruption;
  /** The latest attempt to handle it. */
  attempt?: { readonly running: Promise<unknown> | undefined; notice(why: Interruption): void };
}

export const hasLease = ({ interruption }: Interruptible): boolean =>
  interruption === undefined || INTERRUPTIONS[interruption].keepsLease;

export const interrupt = (messages: readonly Interruptible[], why: Interruption, reason: unknown): void => {
  for (const message of messages.filter(hasLease)) {
    if (message.interruption === undefined || !INTERRUPTIONS[why].keepsLease) message.interruption = why;
  }
  for (const { lost } of messages) lost.abort(reason);
  for (const attempt of new Set(messages.map((message) => message.attempt))) attempt?.notice(why);
};

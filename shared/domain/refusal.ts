/**
 * Refusals: expected errors, returned as values. The codes are listed in order of precedence. `throw` is for bugs and
 * lost connections. `shared/edge/http/problem.ts` maps codes to HTTP, AMQP and XA.
 */
export const refusalCodes = [
  "unauthorized",
  "forbidden",
  "payload-too-large",
  "invalid-argument",
  "not-found",
  "session-fenced",
  "command-invalid",
  "not-allowed",
  "illegal-state",
  "other-outcome",
  "delivery-lost",
  "precondition-failed",
  "idempotency-key-reused",
  "no-route",
  "resource-limit-exceeded",
  "too-many-requests",
  "unavailable",
  "internal-error",
] as const;

export type RefusalCode = (typeof refusalCodes)[number];

/** A wrong argument: its path in the request, such as `messages[3].body`, and what is allowed. */
export interface FieldError {
  readonly path: string;
  readonly message: string;
}

export interface Refusal {
  readonly refusal: RefusalCode;
  /** One sentence for the caller; names nothing internal. */
  readonly detail: string;
  /** With `invalid-argument` and `delivery-lost`, and with `forbidden` if a right for one queue is missing. */
  readonly errors?: readonly FieldError[];
  /** Only with `other-outcome`: how the branch ended or will end. */
  readonly state?: string;
  /** The XA status, where it does not follow from the code. With `other-outcome`, that of the state, if it has one. */
  readonly xa?: string;
  /** Only with `unavailable`: for how long a prepared branch has held the timer's key. */
  readonly heldForMs?: number;
}

/** Refuses with a code that has no further fields. For the others see `refuseFields` and `branch-verbs.ts`. */
export const refuse = (
  refusal: Exclude<RefusalCode, "invalid-argument" | "other-outcome">,
  detail: string,
): Refusal => ({
  refusal,
  detail,
});

/** Refuses invalid arguments. `wrong` has at least one. */
export const refuseFields = (...wrong: readonly FieldError[]): Refusal => {
  const errors = wrong.map(({ path, message }) => ({ path: shortened(path), message }));
  return {
    refusal: "invalid-argument",
    detail: errors.map((e) => (e.path === "" ? e.message : `${e.path} ${e.message}`)).join("; "),
    errors,
  };
};

/** A path can contain a name of any length that the caller chose, and the response must stay small. */
const PATH_LENGTH = 500;

const shortened = (path: string): string =>
  path.length <= PATH_LENGTH ? path : `${path.slice(0, PATH_LENGTH).toWellFormed()}…`;

/** Names that one refusal lists. */
const LISTED = 20;

export const shortList = (names: readonly string[]): string => {
  const more = names.length - LISTED;
  return `${names.slice(0, LISTED).join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
};

export const isRefusal = (value: unknown): value is Refusal =>
  typeof value === "object" && value !== null && "refusal" in value;

/**
 * The table or the command queue is throttled, unreachable, or still in conflict after all retries. The caller may
 * repeat the call.
 */
export class Unavailable extends Error {
  override readonly name = "Unavailable";
}

/** The file or the database of a local service fails. The message is for the caller. */
export class Outage extends Unavailable {
  /** The service logs when the outage begins and ends. A line for each call would take the room that an operator makes. */
  readonly isLogged = true;
}

export class DiskFull extends Outage {}

/** A transaction does not fit its journal, and nothing of it was written. The message is for the caller. */
export class JournalTooLarge extends Error {
  override readonly name = "JournalTooLarge";

  constructor() {
    super("with replicas, one transaction of the table may write 400 KB: send and accept less at a time");
  }
}

/** The answer to an enqueue can't be sent or remembered, so its messages were not enqueued. The message is for the caller. */
export class AnswerTooLarge extends Error {
  override readonly name = "AnswerTooLarge";

  constructor() {
    super("the ids of these messages are too long for one answer: send fewer at a time, or use shorter message ids");
  }
}

/** For callers that can do their work in smaller transactions, or must clean up. */
export const orTooLarge = (error: unknown): "too large" => {
  if (error instanceof JournalTooLarge) return "too large";
  throw error;
};

/** Handles errors of work that a later call repeats, or that may be left out. */
export const ignoreUnavailable = (error: unknown): void => {
  if (!(error instanceof Unavailable)) throw error;
};

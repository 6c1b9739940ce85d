/** Refusals as `application/problem+json` (RFC 9457). */
import { REQUEST_BYTES } from "../../domain/limits.ts";
import { type Refusal, type RefusalCode, refuse } from "../../domain/refusal.ts";

interface Row {
  readonly status: number;
  readonly title: string;
  readonly amqp?: number;
  readonly xa?: string;
  readonly retryable?: true;
}

/** The local gateway also refuses wrong methods, for which the API has no code. */
type ProblemCode = RefusalCode | "method-not-allowed";

/**
 * At a commit, XAER_RMERR tells a transaction manager that the branch was rolled back. A failure that leaves a prepared branch as it
 * is must be XAER_RMFAIL, after which the manager tries again.
 */
const rows: Readonly<Record<ProblemCode, Row>> = {
  "invalid-argument": { status: 400, title: "Invalid argument", amqp: 542, xa: "XAER_INVAL" },
  "command-invalid": { status: 400, title: "Command invalid", amqp: 503, xa: "XAER_INVAL" },
  unauthorized: { status: 401, title: "Unauthorized", amqp: 403, xa: "XAER_RMFAIL" },
  forbidden: { status: 403, title: "Forbidden", amqp: 403, xa: "XAER_RMFAIL" },
  "not-found": { status: 404, title: "Not found", amqp: 404 },
  "method-not-allowed": { status: 405, title: "Method not allowed" },
  "illegal-state": { status: 409, title: "Illegal state", amqp: 409, xa: "XAER_PROTO" },
  "other-outcome": { status: 409, title: "Other outcome" },
  "delivery-lost": { status: 409, title: "Delivery lost", amqp: 409, xa: "XAER_RMERR" },
  "not-allowed": { status: 409, title: "Not allowed", amqp: 530, xa: "XAER_DUPID" },
  "session-fenced": { status: 409, title: "Session fenced", amqp: 409, xa: "XAER_RMFAIL" },
  "precondition-failed": { status: 412, title: "Precondition failed", amqp: 406 },
  "payload-too-large": { status: 413, title: "Payload too large", amqp: 506 },
  "resource-limit-exceeded": { status: 409, title: "Resource limit exceeded", amqp: 506 },
  "idempotency-key-reused": { status: 422, title: "Idempotency key reused" },
  "no-route": { status: 422, title: "No route" },
  "too-many-requests": { status: 429, title: "Too many requests", xa: "XAER_RMFAIL", retryable: true },
  unavailable: { status: 503, title: "Unavailable", amqp: 541, xa: "XAER_RMFAIL", retryable: true },
  "internal-error": { status: 500, title: "Internal error", amqp: 541, xa: "XAER_RMFAIL" },
};

const RETRY_AFTER_SECONDS = 1;

export const problemOf = (refusal: Omit<Refusal, "refusal"> & { readonly refusal: ProblemCode }) => {
  const { refusal: code, detail, state, errors, heldForMs } = refusal;
  const { status, title, amqp, retryable = false, ...row } = rows[code];
  const type = `https://cairn.dev/problems/${code}`;
  // Most holds end within milliseconds.
  const isBrief = heldForMs !== undefined && heldForMs < RETRY_AFTER_SECONDS * 1_000;
  const xa = refusal.xa ?? row.xa;
  return {
    statusCode: status,
    headers: {
      "content-type": "application/problem+json",
      ...(retryable && { "retry-after": String(isBrief ? 0 : RETRY_AFTER_SECONDS) }),
    },
    // Leaves out what is undefined.
    body: JSON.stringify({ type, title, status, code, amqp, xa, state, retryable, detail, errors, heldForMs }),
  };
};

/** The local gateway, whose own limit is higher, returns this refusal too. */
export const requestTooLarge = refuse(
  "payload-too-large",
  `a request may have ${REQUEST_BYTES} bytes, where each quote, backslash and line break counts as two: split the request`,
);

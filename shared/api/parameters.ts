import * as z from "zod";
import { CONSUMER_NAME_LENGTH, NAME_LENGTH } from "../domain/limits.ts";
import { NAME_SHAPE } from "../domain/name.ts";
import { KEY_IN_PATH_SHAPE, KEY_IN_QUERY } from "../domain/timer.ts";
import { XID_SHAPE } from "../domain/xid.ts";

interface Parameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly required: boolean;
  readonly description?: string;
  readonly schema: object;
}

const name = { type: "string", pattern: `^(?!\\.\\.?$)[A-Za-z0-9._-]{1,${NAME_LENGTH}}$` };

const xid = {
  type: "string",
  pattern: "^(0|[1-9][0-9]{0,9})\\.([0-9a-f]{2}){1,64}\\.([0-9a-f]{2}){0,64}$",
  examples: ["1.6f7264657273.01", "7.00ff."],
};

const epoch = { type: "integer", minimum: 1 };

const inPath: Readonly<Record<string, Pick<Parameter, "description" | "schema">>> = {
  queue: { description: NAME_SHAPE, schema: name },
  exchange: { description: NAME_SHAPE, schema: name },
  session: { description: NAME_SHAPE, schema: name },
  id: { description: "The id of a database.", schema: name },
  key: { description: KEY_IN_PATH_SHAPE, schema: { anyOf: [name, { type: "string", const: KEY_IN_QUERY }] } },
  xid: { description: XID_SHAPE, schema: xid },
};

export const pathParameters = (path: string): readonly Parameter[] =>
  [...path.matchAll(/\{(\w+)\}/g)].map(([, parameter = ""]) => {
    const known = inPath[parameter];
    if (known === undefined) throw new Error(`describe {${parameter}} of ${path} in shared/api/parameters.ts`);
    return { name: parameter, in: "path", required: true, ...known };
  });

const header = (named: string, description: string, schema: object, required = false): Parameter => ({
  name: named,
  in: "header",
  required,
  description,
  schema,
});

const epochOf = (required: boolean) =>
  header("Session-Epoch", "The epoch that the attach returned. Required with `Session`.", epoch, required);

/** `Session` always comes with its epoch. */
const byHeader = {
  Session: [header("Session", "The session that makes the call.", name), epochOf(false)],
  "Session!": [
    header("Session", "The session that makes the call. Without it the call is 400 `command-invalid`.", name, true),
    epochOf(true),
  ],
  "Session-Epoch": [header("Session-Epoch", "The current epoch of the session in the path.", epoch)],
  Xid: [header("Xid", "The transaction branch that the call is part of. Requires `Session`.", xid)],
  Traceparent: [
    header(
      "Traceparent",
      "The sender's trace (W3C Trace Context). It is stored in the `headers` of each message that has neither `traceparent` nor `tracestate`, so deliveries have it. `Tracestate` is stored with it.",
      { type: "string", examples: ["00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"] },
    ),
  ],
  "Cairn-Consumer": [
    header(
      "Cairn-Consumer",
      `The consumer's name, for the history and the list of leases. It may be percent-encoded. Only its last ${CONSUMER_NAME_LENGTH} characters are kept.`,
      { type: "string", examples: ["worker-3:4711"] },
    ),
  ],
  "Cairn-Heartbeat": [
    header(
      "Cairn-Heartbeat",
      "What the client's recovery has found in a database's outbox, encoded like a query string. `GET /outboxes` shows it, if the session is that of a database. With `periodSeconds`, the caller promises to attach so often, and a period of more than a day counts as one day. With `trouble`, a relay says for one minute that it can't use its database. A keep-alive ignores this header.",
      { type: "string", examples: ["name=shop&waiting=2&setAside=0&more=false&oldestAgeSeconds=1&periodSeconds=30"] },
    ),
  ],
  "Cairn-Evidence": [
    header(
      "Cairn-Evidence",
      "What a database has seen of the store, by which the service notices that the store has gone back. It is encoded like a query string, and commas separate several databases. `store` and `database` are their ids, and `epoch` is that of the database's last recovery. `gtrid` names its newest commit record, which has the time `atMs` and the age `ageMs`. `earlier` lists up to 100 records before that one, separated by `_`. Each has the digits of its gtrid after the database's id, a dot, and its age in ms. If the database was read before the server began, by `readMsAgo`, and `final` is not `true`, the call is refused with `unavailable` and a request to read it again.",
      { type: "string", examples: ["store=4f6c&database=9d2b6e41c07a58f3&epoch=7&readMsAgo=20"] },
    ),
  ],
  "Cairn-Redo-Log": [
    header(
      "Cairn-Redo-Log",
      "Whether the database keeps a redo log, if the session is that of a database. Without this header, the session's `keepsLog` stays as it is. A keep-alive ignores this header.",
      { type: "string", enum: ["on", "off"] },
    ),
  ],
  "Wait-Id": [header("Wait-Id", "A random id, with which `POST /waits/end` can end the wait.", { type: "string" })],
  "Wait-Id!": [header("Wait-Id", "The id that the acquire was sent with.", { type: "string", minLength: 1 }, true)],
  Prefer: [
    header(
      "Prefer",
      "`respond-async` (RFC 7240) stores the call as the session's next command and returns the command's id. It needs a `Session` and is ignored with `Xid`.",
      { type: "string", examples: ["respond-async"] },
    ),
  ],
  "Idempotency-Key": [
    header(
      "Idempotency-Key",
      "For 24 h, a repeated request with the same key returns the first response. A different request with that key is 422. Keys belong to the caller: an IAM user, or a role with all its sessions.",
      { type: "string", pattern: "^[\\x21-\\x7e]{1,255}$" },
    ),
  ],
};

/** A context header that a call accepts; `!` marks a required one. */
export type ContextHeader = keyof typeof byHeader;

export const headerParameters = (headers: readonly ContextHeader[]): readonly Parameter[] =>
  headers.flatMap((one) => byHeader[one]);

export const queryParameters = (
  query: z.ZodType | undefined,
  schemaOf: (schema: z.ZodType) => object,
): readonly Parameter[] =>
  Object.entries<z.ZodType>(query instanceof z.ZodObject ? query.shape : {}).map(([parameter, schema]) => ({
    name: parameter,
    in: "query",
    required: !schema.safeParse(undefined).success,
    schema: schemaOf(schema),
  }));

export const responseHeaders = {
  "Consumed-Capacity": {
    description: "The DynamoDB capacity that the call consumed, in write and read request units.",
    schema: { type: "string", examples: ["wru=2, rru=1"] },
  },
  "Cairn-Features": {
    description:
      "The features of this service, separated by commas. Only `billed-waits` differs between services: it says that the service runs in Lambda, which bills a call that waits.",
    schema: { type: "string" },
  },
  "Preference-Applied": {
    description: "`respond-async` if the call was stored as a command.",
    schema: { type: "string", examples: ["respond-async"] },
  },
  "Retry-After": {
    description: "Seconds to wait before repeating the call.",
    schema: { type: "integer" },
  },
};

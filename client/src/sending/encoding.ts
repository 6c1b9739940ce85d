import { isAnyArrayBuffer } from "node:util/types";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import type { MessageInput } from "../api.ts";
import { refuseBareHandle, withCohortId } from "../cohorts/handles.ts";
import { refuseNaN } from "../nan.ts";
import type { Passed } from "../passed.ts";
import { withTrace } from "../trace.ts";
import { whenReady } from "../waiting.ts";
import { delayedUntil, dueAtMsOf, type SendAtOptions } from "./at.ts";
import { kindOf, type Subject, stringify } from "./json.ts";
import { BODY_BYTES, bodyTooLarge, checkPerTenant, withWholeSeconds } from "./limits.ts";

/** The options of the queue or exchange to which a message goes. */
export interface Format {
  readonly schema?: StandardSchemaV1 | undefined;
  readonly serialize?: ((body: never) => unknown) | undefined;
}

/**
 * JSON values go as JSON; bytes, and a string with another content type, go as they are. The schema checks what a consumer will
 * read, in which a date is a string. Returns a promise only for a Blob, or if the schema or `serialize` is asynchronous.
 */
export const encodeMessage = (
  body: unknown,
  given: Passed<SendAtOptions> | undefined,
  format: Format = {},
): MessageInput | Promise<MessageInput> => {
  // JSON leaves out the fields that are undefined. A handler may pass on those of its message, but the new job has its own identity.
  const { at, identity: _, ...options } = (given ?? {}) as SendAtOptions & { readonly identity?: string };
  const dueAtMs = dueAtMsOf(at, options.delaySeconds);
  refuseBareHandle(options);
  checkPerTenant(options?.maxPerTenant);
  refuseNaN(options);
  // The caller may change its objects before the message is sent.
  const fields = withTrace(
    withWholeSeconds({ ...options, ...(options?.headers && { headers: { ...options.headers } }) }),
  );
  const { schema, serialize } = format;
  const encode = (value: unknown): Body | Promise<Body> => encodeBody(value, fields.contentType);
  // `schema.encode` may be a method.
  const encoding = serialize === undefined ? encode(body) : whenReady(serialize.call(schema, body as never), encode);
  return whenReady(encoding, (encoded) => {
    const message = delayedUntil({ ...withCohortId(fields), ...encoded }, dueAtMs);
    return schema === undefined ? message : whenReady(validate(schema, decodeBody(message)), () => message);
  });
};

/** Throws a `TypeError` for options with which handlers would not get what was sent. `place` is like "queue orders". */
export const formatOf = (place: string, { schema, serialize }: Format): Format => {
  if (serialize !== undefined && typeof serialize !== "function") {
    throw new TypeError(`serialize of ${place} must be a function, such as schema.encode`);
  }
  if (serialize !== undefined && schema === undefined) {
    throw new TypeError(
      `${place} has serialize and no schema, so nothing would convert its bodies back: write { schema, serialize: schema.encode }`,
    );
  }
  return { schema, serialize };
};

type Body = Pick<MessageInput, "body" | "bodyEncoding" | "contentType">;

export const decodeBody = ({ body, bodyEncoding, contentType = "" }: Body): unknown => {
  if (bodyEncoding === "base64") return bytesOf(body);
  return isJson(contentType) ? JSON.parse(body.replace(/^\uFEFF/, "")) : body;
};

/** Returns the value as the schema converts it. Throws a `TypeError` that says what is wrong. */
export const validate = <T>(schema: StandardSchemaV1<unknown, T> | undefined, value: unknown): T | Promise<T> => {
  if (schema === undefined) return value as T;
  return whenReady(schema["~standard"].validate(value), (result) => {
    if (result.issues === undefined) return result.value;
    const issues = result.issues.map(({ path = [], message }) => {
      const at = path.map((part) => String(typeof part === "object" ? part.key : part)).join(".");
      return at === "" ? message : `${at}: ${message}`;
    });
    const text = issues.join("; ");
    const advice = /\bdate\b/i.test(text) ? " (in JSON a date is a string: let the schema convert it)" : "";
    throw new TypeError(`the message does not fit its schema: ${text}${advice}`);
  });
};

/**
 * The sender of a `Buffer` expects its `toString` to work. A real `Buffer` would break other programs, because it differs in
 * `slice`, in JSON and in comparisons. So the bytes get only that method, which is not enumerable.
 */
const bytesOf = (base64: string): Uint8Array =>
  Object.defineProperty(new Uint8Array(Buffer.from(base64, "base64")), "toString", {
    value: bytesToString,
    configurable: true,
    writable: true,
  });

function bytesToString(this: Uint8Array, ...given: Parameters<Buffer["toString"]>): string {
  return Buffer.from(this).toString(...given);
}

const isJson = (contentType: string): boolean => /^\s*(application\/|[^\s;]+\+)json\s*(;|$)/i.test(contentType);

const BODY: Subject = { root: "body", mostBytes: BODY_BYTES, tooLarge: bodyTooLarge };

/** Checks the size before it makes any copy, which might not fit into memory. */
const encodeBody = (body: unknown, contentType: string | undefined): Body | Promise<Body> => {
  if (/^(Blob|File)$/.test(kindOf(body))) {
    const blob = body as Blob;
    if (blob.size > BODY_BYTES) throw bodyTooLarge();
    return blob.arrayBuffer().then((bytes) => encodeBody(bytes, contentType ?? (blob.type || undefined)));
  }
  const bytes = isAnyArrayBuffer(body) ? new Uint8Array(body) : body;
  if (ArrayBuffer.isView(bytes)) {
    if (bytes.byteLength > BODY_BYTES) throw bodyTooLarge();
    const base64 = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("base64");
    return { contentType: contentType ?? "application/octet-stream", body: base64, bodyEncoding: "base64" };
  }
  const type = contentType ?? "application/json";
  if (typeof body === "string" && !isJson(type)) {
    if (body.length > BODY_BYTES || Buffer.byteLength(body) > BODY_BYTES) throw bodyTooLarge();
    return { contentType: type, body };
  }
  const text = stringify(body, BODY);
  if (text === undefined) throw new TypeError(`a message needs a JSON value or bytes, not ${typeof body}`);
  return { contentType: type, body: text };
};

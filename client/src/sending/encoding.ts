import { isAnyArrayBuffer } from "node:util/types";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import type { MessageInput } from "../api.ts";
import { withCohortId } from "../cohorts/handles.ts";
import type { SendOptions } from "../message.ts";
import { refuseNaN } from "../nan.ts";
import { withTrace } from "../trace.ts";
import { whenReady } from "../waiting.ts";
import { checkPerTenant, withWholeSeconds } from "./limits.ts";

/**
 * JSON values go as JSON; bytes, and a string with another content type, go as they are. The schema checks what a consumer will
 * read, in which a date is a string. Returns a promise only for a Blob or an asynchronous schema.
 */
export const encodeMessage = (
  body: unknown,
  options: SendOptions = {},
  schema?: StandardSchemaV1,
): MessageInput | Promise<MessageInput> => {
  checkPerTenant(options?.maxPerTenant);
  refuseNaN(options);
  // The caller may change its objects before the message is sent.
  const fields = withTrace(
    withWholeSeconds({ ...options, ...(options?.headers && { headers: { ...options.headers } }) }),
  );
  return whenReady(encodeBody(body, fields.contentType), (encoded) => {
    const message = { ...withCohortId(fields), ...encoded };
    return schema === undefined ? message : whenReady(validate(schema, decodeBody(message)), () => message);
  });
};

type Body = Pick<MessageInput, "body" | "bodyEncoding" | "contentType">;

export const decodeBody = ({ body, bodyEncoding, contentType = "" }: Body): unknown => {
  if (bodyEncoding === "base64") return new Uint8Array(Buffer.from(body, "base64"));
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

const isJson = (contentType: string): boolean => /^\s*(application\/|[^\s;]+\+)json\s*(;|$)/i.test(contentType);

const encodeBody = (body: unknown, contentType: string | undefined): Body | Promise<Body> => {
  if (/^(Blob|File)$/.test(kindOf(body))) {
    const blob = body as Blob;
    return blob.arrayBuffer().then((bytes) => encodeBody(bytes, contentType ?? (blob.type || undefined)));
  }
  const bytes = isAnyArrayBuffer(body) ? new Uint8Array(body) : body;
  if (ArrayBuffer.isView(bytes)) {
    const base64 = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("base64");
    return { contentType: contentType ?? "application/octet-stream", body: base64, bodyEncoding: "base64" };
  }
  const type = contentType ?? "application/json";
  if (typeof body === "string" && !isJson(type)) return { contentType: type, body };
  const text = JSON.stringify(body, refuseLoss) as string | undefined;
  if (text === undefined) throw new TypeError(`a message needs a JSON value or bytes, not ${typeof body}`);
  return { contentType: type, body: text };
};

/** Unlike `instanceof`, this also knows the objects of another realm, such as Jest's. */
const kindOf = (value: unknown): string => Object.prototype.toString.call(value).slice("[object ".length, -1);

const EMPTY_IN_JSON =
  /^((Weak)?(Map|Set)|(Shared)?ArrayBuffer|DataView|Blob|File|FormData|Headers|URLSearchParams|Response|ReadableStream|.*(Promise|Generator|Iterator))$/;

/** JSON would silently write `{}` or `null` for these values. */
const refuseLoss = (key: string, value: unknown): unknown => {
  const isObject = typeof value === "object";
  if (isObject ? !EMPTY_IN_JSON.test(kindOf(value)) : typeof value !== "number" || Number.isFinite(value)) return value;
  const what = isObject ? kindOf(value) : String(value);
  const where = key === "" ? "" : ` in ${JSON.stringify(key)}`;
  const advice = what.endsWith("Promise") ? "await it" : "convert it to an object, an array or a string";
  throw new TypeError(`a message needs a JSON value or bytes, and JSON would lose the ${what}${where}: ${advice}`);
};

/** Responses in each protocol of SQS. */

import xml from "fast-xml-builder";
import { ANSWER_BYTES } from "../../domain/limits.ts";
import type { Refusal } from "../../domain/refusal.ts";
import type { LambdaResponse } from "../http/encoding.ts";
import { NO_STORE } from "../http/encoding.ts";
import { errorOf } from "./errors.ts";
import type { Protocol, SqsRequest } from "./request.ts";

export const mediaTypes: Readonly<Record<Protocol, string>> = {
  json: "application/x-amz-json-1.0",
  query: "text/xml; charset=utf-8",
  "query-json": "application/json",
};

/** `result`: as in the JSON protocol; undefined if the action has none. */
export function resultResponse(
  { protocol, action }: SqsRequest,
  result: object | undefined,
  requestId: string,
): LambdaResponse {
  const body =
    protocol === "json"
      ? JSON.stringify(result ?? {}, (name, value) => (name !== "" && isEmpty(value) ? undefined : value))
      : queryBody(protocol, `${action}Response`, {
          [`${action}Result`]: result && (protocol === "query" ? elementsOf(action, result) : membersOf(result)),
          ResponseMetadata: { RequestId: requestId },
        });
  return { statusCode: 200, headers: headersOf(protocol, requestId), body };
}

const queryBody = (protocol: Protocol, root: string, content: object): string =>
  protocol === "query"
    ? xmlOf(root, content)
    : JSON.stringify(root === "ErrorResponse" ? content : { [root]: content });

const LOWER_CASE: Readonly<Record<string, string>> = { Messages: "messages", QueueUrls: "queueUrls" };

/** In the JSON of the query protocol, a map is a list of entries, and most empty lists are null. */
const membersOf = (fields: object): object =>
  Object.fromEntries(
    Object.entries(fields).map(([name, value]) => {
      if (name === "Successful" || name === "Failed") return [name, value];
      const member = LOWER_CASE[name] ?? name;
      if (value === undefined || isEmpty(value)) return [member, null];
      if (name === "Messages") return [member, value.map(membersOf)];
      if (typeof value !== "object" || Array.isArray(value)) return [member, value];
      return [
        member,
        Object.entries(value).map(([key, Value]) => ({ [name === "Tags" ? "Key" : "Name"]: key, Value })),
      ];
    }),
  );

const isEmpty = (value: unknown): boolean =>
  typeof value === "object" && value !== null && Object.keys(value).length === 0;

/** XML repeats an element for each entry of a list or a map. */
const elementsOf = (action: string, fields: object): object =>
  Object.fromEntries(
    Object.entries(fields).map(([name, value]) => {
      switch (name) {
        case "QueueUrls":
        case "queueUrls":
          return ["QueueUrl", value];
        case "Messages":
          return ["Message", value.map((message: object) => elementsOf(action, message))];
        case "Attributes":
        case "MessageAttributes":
          return [name.slice(0, -1), Object.entries(value).map(([Name, Value]) => ({ Name, Value }))];
        case "Tags":
          return ["Tag", Object.entries(value ?? {}).map(([Key, Value]) => ({ Key, Value }))];
        case "Successful":
          return [`${action}ResultEntry`, value];
        case "Failed":
          return ["BatchResultErrorEntry", value];
        default:
          return [name, value];
      }
    }),
  );

/** The first messages that fit into a response, at least one. With Lambda's escapes or XML's, a character has up to five bytes. */
export function fittingResponse(messages: readonly object[]): readonly object[] {
  if (messages.length <= 1) return messages;
  let bytes = 0;
  return messages.filter((message, i) => {
    const json = JSON.stringify(message);
    bytes += Buffer.byteLength(json) + 4 * (json.length - json.replaceAll(/[&<>\\]+/g, "").length);
    return i === 0 || bytes <= ANSWER_BYTES;
  });
}

export function errorResponse(protocol: Protocol, refusal: Refusal, requestId: string): LambdaResponse {
  const { type, code, status, fault, message } = errorOf(refusal);
  return {
    statusCode: status,
    headers: { ...headersOf(protocol, requestId), "x-amzn-query-error": `${code};${fault}` },
    body:
      protocol === "json"
        ? JSON.stringify({ __type: `com.amazonaws.sqs#${type}`, message })
        : queryBody(protocol, "ErrorResponse", {
            Error: { Type: fault, Code: code, Message: message },
            RequestId: requestId,
          }),
  };
}

const headersOf = (protocol: Protocol, requestId: string): Record<string, string> => ({
  "content-type": mediaTypes[protocol],
  "x-amzn-requestid": requestId,
  ...NO_STORE,
});

/** In the CommonJS build of our package, the import is the whole module. */
const Builder = "default" in xml ? (xml.default as typeof xml) : xml;

const builder = new Builder({ ignoreAttributes: false });

/** A parser would read a literal CR as LF. Quotes need no escape in text, and 1 MiB of escaped ones would exceed Lambda's limit. */
const xmlOf = (root: string, content: object): string =>
  builder
    .build({
      "?xml": { "@_version": "1.0" },
      [root]: { "@_xmlns": "http://queue.amazonaws.com/doc/2012-11-05/", ...content },
    })
    .replaceAll("\r", "&#xD;")
    .replaceAll("&quot;", '"')
    .replaceAll("&apos;", "'");

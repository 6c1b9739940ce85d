/** Responses in either protocol of SQS. */
import XmlBuilder from "fast-xml-builder";
import type { Refusal } from "../../domain/refusal.ts";
import type { LambdaResponse } from "../http/encoding.ts";
import { errorOf } from "./errors.ts";
import type { Protocol } from "./request.ts";

export const mediaTypes: Readonly<Record<Protocol, string>> = {
  json: "application/x-amz-json-1.0",
  query: "text/xml; charset=utf-8",
};

export function errorResponse(protocol: Protocol, refusal: Refusal, requestId: string): LambdaResponse {
  const { type, code, status, fault, message } = errorOf(refusal);
  return {
    statusCode: status,
    headers: { ...headersOf(protocol, requestId), "x-amzn-query-error": `${code};${fault}` },
    body:
      protocol === "json"
        ? JSON.stringify({ __type: `com.amazonaws.sqs#${type}`, message })
        : xmlOf("ErrorResponse", { Error: { Type: fault, Code: code, Message: message }, RequestId: requestId }),
  };
}

const headersOf = (protocol: Protocol, requestId: string): Record<string, string> => ({
  "content-type": mediaTypes[protocol],
  "x-amzn-requestid": requestId,
});

const builder = new XmlBuilder({ ignoreAttributes: false });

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

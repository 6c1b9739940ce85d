/**
 * Responses in the form that Lambda returns to the gateway.
 *
 * A response over Lambda's limit becomes a 500 after the call has taken effect, and escaping can nearly double nested
 * JSON. So the entries of an answer have at most `ANSWER_BYTES`, and a large body is sent as base64. Counting the
 * second escape instead could halve the messages of an answer, and only some callers accept compression.
 *
 * A single message always fits, because its request was measured with its escapes, too. Without `Content-Type:
 * application/json`, the gateway passes a request as base64, so it can have only 4.7 MB.
 */

import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import { problemOf } from "./problem.ts";

export interface RouteResponse {
  readonly httpStatus: number;
  readonly body?: object;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface LambdaResponse {
  statusCode: number;
  headers: Record<string, string>;
  body?: string;
  isBase64Encoded?: true;
}

/** Each answer describes one moment, so no proxy, CDN or browser may keep it. */
export const NO_STORE = { "cache-control": "no-store" } as const;

export const toLambdaResponse = (result: RouteResponse | Refusal): LambdaResponse => {
  if (isRefusal(result)) {
    const { statusCode, headers, body } = problemOf(result);
    return { statusCode, headers: { ...NO_STORE, ...headers }, ...encodeBody(body) };
  }
  if (result.body === undefined) return { statusCode: result.httpStatus, headers: { ...NO_STORE, ...result.headers } };
  return {
    statusCode: result.httpStatus,
    headers: { "content-type": "application/json", ...NO_STORE, ...result.headers },
    ...encodeBody(JSON.stringify(result.body)),
  };
};

/** Shorter bodies stay below Lambda's limit, however many characters it escapes. */
const LARGE_BYTES = 1_000_000;

/**
 * Lambda returns the response as JSON of at most 6 MB, which escapes a text body a second time. Base64 makes a body of 4 MB
 * 5.3 MB, however many quotes it has. Text is used where it is shorter.
 */
const encodeBody = (body: string): Pick<LambdaResponse, "body" | "isBase64Encoded"> => {
  if (body.length < LARGE_BYTES) return { body };
  const base64 = Buffer.from(body).toString("base64");
  return base64.length < Buffer.byteLength(JSON.stringify(body)) ? { body: base64, isBase64Encoded: true } : { body };
};

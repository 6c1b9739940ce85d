/**
 * Posts each call of an SQS client to the path of its action's scope. Every program on this machine can reach the port, so a call
 * must have the proxy's key as its access key id. A secret in the path would not do, because some clients take only a host and a port.
 */
import { hash, randomUUID } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { readBody } from "../../local/http/body.ts";
import { MAX_PAYLOAD_BYTES, type Reply, replyFrom } from "../../local/http/reply.ts";
import { ENDPOINT_HEADER, scopeOfAction } from "../../shared/api/sqs.ts";
import { isRefusal, type Refusal, refuse } from "../../shared/domain/refusal.ts";
import { refuseAs, requestTooLong } from "../../shared/edge/sqs/errors.ts";
import { protocolOf, readRequest } from "../../shared/edge/sqs/request.ts";
import { errorResponse, mediaTypes } from "../../shared/edge/sqs/response.ts";
import { Failure } from "../failure.ts";
import { type Forward, type Loopback, type LoopbackOptions, serveLoopback } from "../loopback.ts";

export async function startProxy(options: LoopbackOptions, key: string): Promise<Loopback> {
  if (!/^[\w-]{16,128}$/.test(key)) {
    throw new Failure([
      "CAIRN_PROXY_KEY must have 16 to 128 characters of A-Z a-z 0-9 _ -: make one with `openssl rand -hex 16`",
    ]);
  }
  return serveLoopback(options, async (request, forward) => {
    const [, given = ""] = /\bCredential=([^/]*)/.exec(request.headers.authorization ?? "") ?? [];
    // With digests, the time of the comparison tells nothing about the key.
    const reply = hash("sha256", given) === hash("sha256", key) ? await relay(request, forward) : withoutKey;
    return isRefusal(reply) ? replyFrom(errorResponse(protocolOf(request.headers), reply, randomUUID())) : reply;
  });
}

const withoutKey = refuse(
  "forbidden",
  "this call lacks the key of cairn proxy: as the client's access key id, use the proxy's CAIRN_PROXY_KEY, or the key that it has printed",
);

/** Not those of the client's own signature. */
const passedHeaders =
  /^(x-amz-target|x-amzn-trace-id|amz-sdk-invocation-id|xid|session|session-epoch|trace(parent|state))$/;

async function relay(incoming: IncomingMessage, forward: Forward): Promise<Reply | Refusal> {
  const { method = "", url = "", headers } = incoming;
  const body = await readBody(incoming, MAX_PAYLOAD_BYTES);
  if (body === undefined) return requestTooLong;
  const [, path = "", query = ""] = /^([^?]*)\??(.*)$/s.exec(url) ?? [];
  const request = readRequest({ method, path, query, headers, body });
  if (isRefusal(request)) return request;
  const scope = scopeOfAction[request.action];
  const passed = Object.keys(headers).filter((name) => passedHeaders.test(name));
  const reply = await forward({
    method: "POST",
    path: `/sqs/${scope}`,
    headers: {
      ...Object.fromEntries(passed.map((name) => [name, String(headers[name])])),
      "content-type": request.protocol === "json" ? mediaTypes.json : "application/x-www-form-urlencoded",
      ...(request.protocol === "query-json" && { accept: mediaTypes[request.protocol] }),
      [ENDPOINT_HEADER]: `http://${headers.host}`,
    },
    body: request.text,
  });
  // The gateway's own errors are plain JSON, too.
  const isOfService =
    /^(text\/xml|application\/x-amz-json)/.test(reply.headers["content-type"] ?? "") ||
    (request.protocol === "query-json" && (reply.status === 200 || "x-amzn-query-error" in reply.headers));
  return isOfService ? reply : refusalOf(reply, scope);
}

/** An SQS client can't read the answers of a gateway. */
function refusalOf({ status, body }: Reply, scope: string): Refusal {
  const said = `HTTP ${status} ${body.toString("utf8", 0, 500)}`;
  if (status === 401 || status === 403) {
    return refuse(
      "forbidden",
      `the credentials of cairn proxy may not call /sqs/${scope}: renew them, or grant that (${said})`,
    );
  }
  if (status === 413) return requestTooLong;
  if (status === 429) return refuse("too-many-requests", `repeat the call later (${said})`);
  if (status >= 500) return refuse("unavailable", `repeat the call (${said})`);
  return refuseAs(
    "UnsupportedOperation",
    `the service has no SQS API: check its URL, and deploy it with sqs: true (${said})`,
  );
}

/** The server of API Gateway. Like the real one, it offers HTTP/2 over TLS. `gateway.ts` has the routes behind it. */
import { randomUUID } from "node:crypto";
import type { Http2ServerRequest } from "node:http2";
import { buffer } from "node:stream/consumers";
import type { Reply } from "../../../../local/http/reply.ts";
import { type Http2Server, startHttp2Server } from "../../../support/servers/http2.ts";
import type { Services } from "./account.ts";
import { callApi } from "./gateway.ts";
import { jsonReply } from "./request.ts";
import { checkSignature } from "./signature.ts";
import { REGION } from "./state.ts";

export interface Gateway extends Http2Server {
  /**
   * The next call that matches, such as `POST /queues`, is served, but its connection goes silent before the answer. Resolves with that
   * call. Any further call on this connection is a problem of the account.
   */
  silenceAt(pattern: RegExp): Promise<string>;
}

/** The functions need the gateway's port, so the services exist only after its start. */
export async function startGateway(servicesOf: () => Services): Promise<Gateway> {
  let planned: { readonly pattern: RegExp; readonly resolve: (line: string) => void } | undefined;
  const server = await startHttp2Server(async (request, response) => {
    const services = servicesOf();
    const line = `${request.method} ${request.url}`;
    const requestId = randomUUID();
    const isSilenced = planned?.pattern.test(line) === true;
    if (isSilenced) {
      server.silence(request, (next) => services.state.report(`${next} was sent on a silent connection`));
      planned?.resolve(line);
      planned = undefined;
    }
    const { status, headers, body } = await replyTo(services, request, requestId);
    if (!isSilenced) response.writeHead(status, { ...headers, "apigw-requestid": requestId }).end(body);
  }, `DNS:*.execute-api.${REGION}.amazonaws.com`);
  const silenceAt = (pattern: RegExp): Promise<string> =>
    new Promise((resolve) => {
      planned = { pattern, resolve };
    });
  return { ...server, silenceAt };
}

async function replyTo(services: Services, incoming: Http2ServerRequest, requestId: string): Promise<Reply> {
  const { method, url, socket } = incoming;
  // In HTTP/2, the host is among the pseudo-headers, which a function doesn't get.
  const host = incoming.headers.host ?? incoming.authority;
  const fields = Object.entries({ ...incoming.headers, host }).filter(([name]) => !name.startsWith(":"));
  const headers = Object.fromEntries(fields);
  const headersDistinct = Object.fromEntries(fields.map(([name, value = []]) => [name, [value].flat()]));
  try {
    const request = { method, url, socket, headers, headersDistinct, body: await buffer(incoming), requestId };
    await checkSignature(services, request);
    return await callApi(services, host.replace(/\..*/, ""), request);
  } catch (error) {
    // A caller may give up while it sends.
    if (incoming.complete) services.state.report(`a call of ${host} failed: ${error}`);
    return jsonReply(500, {});
  }
}

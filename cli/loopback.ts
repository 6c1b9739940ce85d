/** A server on this machine that calls the service with the operator's credentials. Web pages of other origins can't use it. */
import type { IncomingMessage } from "node:http";
import { Signer } from "../client/src/http/signing.ts";
import { fetchOverHttp1 } from "../client/src/http/transport.ts";
import { problemReply, type Reply } from "../local/http/reply.ts";
import { type HttpApi, startServer } from "../local/http/server.ts";
import { oneLine, StartFailure } from "../local/start-failure.ts";
import { Failure } from "./failure.ts";
import { accessTo } from "./service/service.ts";

export interface LoopbackOptions {
  /** Of the service. */
  readonly url?: string;
  readonly region?: string;
  /** 0: any free port. */
  readonly port: number;
}

export interface Forwarded {
  readonly method: string;
  /** With its query. */
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly body: string | null;
}

/** Makes one signed call, which ends when the caller hangs up. Without an answer, the reply is the problem `unavailable`. */
export type Forward = (call: Forwarded) => Promise<Reply>;

export type LoopbackAnswer = (request: IncomingMessage, forward: Forward) => Promise<Reply>;

export interface Loopback extends HttpApi {
  readonly serviceUrl: string;
}

/** Listens on 127.0.0.1. Throws `Failure` if there are no credentials, or the port is in use. */
export async function serveLoopback(options: LoopbackOptions, answer: LoopbackAnswer): Promise<Loopback> {
  const access = await accessTo(options);
  const signer = new Signer(access.url, access);
  try {
    const server = await startServer({ port: options.port, portSetting: "--port" }, (request) =>
      answer(request, (call) => forward(access.url, signer, call, request)),
    );
    return { ...server, serviceUrl: access.url };
  } catch (error) {
    throw error instanceof StartFailure ? new Failure([error.message]) : error;
  }
}

/** The gateway answers within 30 s. */
const ANSWERED_MS = 35_000;

const returnedHeaders =
  /^(content-type|date|retry-after|consumed-capacity|cairn-features|x-amzn-(requestid|query-error))$/;

async function forward(base: string, signer: Signer, call: Forwarded, { socket }: IncomingMessage): Promise<Reply> {
  const { method, path, body } = call;
  // With the slash, no path can name another host.
  const url = `${base}/${path.replace(/^\//, "")}`;
  const ending = new AbortController();
  const hangUp = (): void => ending.abort();
  const timer = setTimeout(() => ending.abort(new Error(`timed out after ${ANSWERED_MS / 1_000} s`)), ANSWERED_MS);
  socket.once("close", hangUp);
  try {
    const { headers } = await signer.sign({ url, method, headers: call.headers, body });
    const response = await fetchOverHttp1(url, { method, headers, body, redirect: "error", signal: ending.signal });
    return {
      status: response.status,
      headers: Object.fromEntries([...response.headers].filter(([name]) => returnedHeaders.test(name))),
      body: Buffer.from(await response.arrayBuffer()),
    };
  } catch (error) {
    const detail = `cannot call ${base} (${oneLine(error)}): check the URL and the service, or log in again`;
    return problemReply({ refusal: "unavailable", detail });
  } finally {
    clearTimeout(timer);
    socket.off("close", hangUp);
  }
}

/**
 * The console and the HTTP API in the application's own server.
 *
 * The application's login is usually a cookie, which a browser also adds to the requests that a page of another site makes. So such
 * requests get only the console's own files, which a link must be able to open, and never reach the API.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Log } from "../../shared/telemetry/log.ts";
import { oneLine } from "../start-failure.ts";
import { consolePage } from "./console-page.ts";
import type { Call, CallService } from "./in-process.ts";
import { type Parsed, readNodeBody, readWebBody } from "./mounted-body.ts";
import { problemReply, type Reply, send } from "./reply.ts";
import { PASS_HOST } from "./web-pages.ts";

/** Node's request, that of Express or Fastify, or Koa's context. */
type NodeRequest = IncomingMessage &
  Parsed & {
    readonly originalUrl?: string;
    /** Koa keeps Node's request here. */
    readonly req?: unknown;
    /** Koa's own request. The `body` of its context is that of the response. */
    readonly request?: Parsed;
  };

interface FastifyReply {
  readonly raw: ServerResponse;
  code(status: number): this;
  headers(values: Reply["headers"]): this;
  send(body: Buffer | undefined): PromiseLike<void>;
}

type NodeResponse = (ServerResponse & { readonly raw?: undefined }) | FastifyReply;

export interface Mounted {
  /** Without a slash at its end. */
  readonly prefix: string;
  authorize(request: object): unknown;
  readonly call: CallService;
  readonly log: Log;
}

/** A handler for Node's requests and for the web's. */
export const mount =
  (mounted: Mounted) =>
  (request: Request & NodeRequest, response?: NodeResponse): Promise<unknown> =>
    // Next.js passes a second argument, too.
    response !== undefined && "writeHead" in Object(response.raw ?? response)
      ? answerNode(mounted, request, response)
      : answerWeb(mounted, request);

/** An error of `authorize` goes to the framework, because that is how Next.js redirects to a login. */
async function answerWeb(mounted: Mounted, request: Request): Promise<Response> {
  if (!URL.canParse(request?.url)) {
    throw new TypeError("the console's handler needs the web's Request, or Node's request and response");
  }
  const { host, pathname, search } = new URL(request.url);
  const { status, headers, body } = await answer(mounted, request, {
    method: request.method,
    path: pathname + search,
    headers: { host, ...Object.fromEntries(request.headers) },
    signal: request.signal,
    readBody: () => readWebBody(request),
  });
  return new Response(body.length === 0 ? null : new Uint8Array(body), { status, headers });
}

/** Never rejects, which would end the process in Node's own server and in Express 4. */
async function answerNode(mounted: Mounted, request: NodeRequest, given: NodeResponse): Promise<void> {
  const incoming = [request.raw, request.req].find(isStream) ?? request;
  const parsed = request.req === incoming ? (request.request ?? request) : request;
  const response = given.raw === undefined ? given : given.raw;
  // Otherwise a waiting call would lease a message for a caller who has gone.
  const hungUp = new AbortController();
  response.once("close", () => hungUp.abort());
  if (response.destroyed) hungUp.abort();
  const report = (error: unknown): void => {
    if (!hungUp.signal.aborted) mounted.log(`the console has failed: ${oneLine(error)}`);
  };
  const reply = await answer(mounted, request, {
    method: incoming.method ?? "GET",
    path: request.originalUrl ?? incoming.url ?? "/",
    // A parser has inflated the body.
    headers: incoming.readableEnded ? { ...incoming.headers, "content-encoding": "identity" } : incoming.headers,
    signal: hungUp.signal,
    readBody: () => readNodeBody(incoming, parsed),
  }).catch((error: unknown) => {
    report(error);
    return problemReply({ refusal: "internal-error", detail: "internal error: see the application's log" });
  });
  // `authorize` may have answered.
  if (response.headersSent) return;
  await respond(given, reply).catch((error: unknown) => {
    report(error);
    response.destroy();
  });
}

const isStream = (given: unknown): given is IncomingMessage => "readableEnded" in Object(given);

/** Runs the application's hooks for a response, which may add headers, and may throw. */
async function respond(response: NodeResponse, reply: Reply): Promise<void> {
  if (response.raw === undefined) {
    send(response, reply);
    response.end();
  } else {
    const body = reply.body.length === 0 ? undefined : reply.body;
    await response.code(reply.status).headers(reply.headers).send(body);
  }
}

async function answer(mounted: Mounted, request: object, call: Call): Promise<Reply> {
  const role = await mounted.authorize(request);
  const reply =
    role === true || role === "read"
      ? await replyFor(mounted, call, role === "read")
      : forbidden("the application's authorize() has refused this request: log in, or send a token that it accepts");
  // A cache of the application must not show these answers to others.
  return { ...reply, headers: { ...reply.headers, "cache-control": "no-store", "x-content-type-options": "nosniff" } };
}

async function replyFor({ prefix, call: callService }: Mounted, call: Call, isReadOnly: boolean): Promise<Reply> {
  const [, fullPath = "", query = ""] = /^([^?]*)(.*)$/s.exec(call.path) ?? [];
  if (!`${fullPath}/`.startsWith(`${prefix}/`)) {
    const detail = `${fullPath} is not below ${prefix}: give console() the full path at which it is mounted`;
    return problemReply({ refusal: "not-found", detail });
  }
  const path = fullPath.slice(prefix.length);
  const isReading = call.method === "GET" || call.method === "HEAD";
  if (isReading) {
    // Relative, because a proxy may add a prefix.
    if (path === "") return redirect(`./${prefix.split("/").at(-1)}/console`);
    if (path === "/") return redirect("console");
    const page = await consolePage(path, { isReadOnly, serviceUrl: `${call.headers.host ?? ""}${prefix}` });
    if (page !== undefined) return page;
  }
  if (isFromOtherSite(call)) {
    const advice = call.headers["sec-fetch-site"] === undefined ? `. ${PASS_HOST}` : "";
    return forbidden(`a web page of another origin sent this${advice}`);
  }
  if (isReadOnly && !isReading) return forbidden("your role may only read: ask for one that may change queues");
  // Next.js can add a slash to each path.
  return callService({ ...call, path: path.replace(/\/$/, "") + query });
}

/** Without TLS, browsers send no Sec-Fetch-Site, but all their requests except GET and HEAD have an Origin. "none" is a typed address. */
function isFromOtherSite({ headers: { origin, host, "sec-fetch-site": site } }: Call): boolean {
  if (site !== undefined) return site !== "same-origin" && site !== "none";
  return origin !== undefined && URL.parse(origin)?.host !== host;
}

const forbidden = (detail: string): Reply => problemReply({ refusal: "forbidden", detail });

const redirect = (location: string): Reply => ({ status: 302, headers: { location }, body: Buffer.alloc(0) });

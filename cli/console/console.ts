import { hash, randomBytes } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { readBody } from "../../local/http/body.ts";
import { consoleHeaders, consolePage } from "../../local/http/console-page.ts";
import { MAX_PAYLOAD_BYTES, problemReply, type Reply } from "../../local/http/reply.ts";
import { type Forward, type Loopback, type LoopbackAnswer, type LoopbackOptions, serveLoopback } from "../loopback.ts";
import { databaseIn } from "../service/service.ts";

export interface ConsoleOptions extends LoopbackOptions {
  readonly readOnly?: boolean;
  readonly database?: string;
  readonly table?: string;
}

/**
 * Serves the console, and forwards its calls to the service. Every program on this machine can reach the port, so `baseUrl`
 * ends in a secret, with which each path must begin. A cookie would not do, because a browser sends it to all ports of a host.
 */
export async function startConsole(options: ConsoleOptions): Promise<Loopback> {
  const isReadOnly = options.readOnly === true;
  const secret = randomBytes(16).toString("hex");
  const server: Loopback = await serve(options, async (request, forward) => {
    // Resolves `..`, so that the path which is checked is the one which is called.
    const url = new URL(request.url ?? "/", server.baseUrl);
    const [, given = "", ...rest] = url.pathname.split("/");
    // With digests, the time of the comparison tells nothing about the secret.
    if (hash("sha256", given) !== hash("sha256", secret)) return forbidden(withoutSecret);
    url.pathname = `/${rest.join("/")}`;
    if (request.method !== "GET") {
      return isReadOnly
        ? forbidden("this console is read-only: start it without --read-only")
        : relay(request, url, forward);
    }
    if (url.pathname === "/")
      return { status: 302, headers: { location: `/${secret}/console` }, body: Buffer.alloc(0) };
    return (
      (await consolePage(url.pathname, { isReadOnly, serviceUrl: server.serviceUrl })) ?? relay(request, url, forward)
    );
  });
  return { ...server, baseUrl: `${server.baseUrl}/${secret}` };
}

const withoutSecret =
  "this address lacks the console's secret, which changes at each start: open the link that cairn console has printed";

async function serve(options: ConsoleOptions, answer: LoopbackAnswer): Promise<Loopback> {
  const place = await databaseIn(options);
  if (place === undefined) return serveLoopback(options, answer);
  const { serveFromDatabase } = await import("./in-database.ts");
  return serveFromDatabase(place, options.port, answer);
}

/** The operator's credentials may allow much more than the console needs. */
const calls: readonly RegExp[] = [
  /^GET \/(queues|dtx|sessions|store|cohorts|outboxes)(\/[\w.-]+)*$/,
  /^GET \/queues\/[\w.-]+\/timers\/~$/,
  /^POST \/queues\/[\w.-]+\/(messages|redrive|purge|(leases|delays)\/end)$/,
  /^POST \/dtx\/[\w.]+\/(heuristic|forget)$/,
  /^(PATCH \/queues|DELETE \/sessions)\/[\w.-]+$/,
  /^DELETE \/queues\/[\w.-]+\/(keys|timers\/([\w.-]+|~))$/,
];

async function relay(request: IncomingMessage, { pathname, search }: URL, forward: Forward): Promise<Reply> {
  const { method = "" } = request;
  const call = `${method} ${pathname}`;
  if (!calls.some((allowed) => allowed.test(call)))
    return forbidden(`the console does not use ${call}: call the service itself`);
  const body = await readBody(request, MAX_PAYLOAD_BYTES);
  if (body === undefined)
    return problemReply({ refusal: "payload-too-large", detail: "the request is too large: send less" });
  const reply = await forward({
    method,
    path: pathname + search,
    headers: { "content-type": "application/json", ...guardsOf(request) },
    body: body.length === 0 ? null : body.toString(),
  });
  return { ...reply, headers: { ...reply.headers, ...consoleHeaders } };
}

/** With these headers, the service does an action only once, and only to the session that the operator saw. */
const guardsOf = ({ headers }: IncomingMessage): Record<string, string> =>
  Object.fromEntries(
    ["idempotency-key", "session-epoch"].flatMap((name) => (headers[name] ? [[name, String(headers[name])]] : [])),
  );

const forbidden = (detail: string): Reply => problemReply({ refusal: "forbidden", detail });

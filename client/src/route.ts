/**
 * Lets Cairn call a handler over HTTP, where nothing like IAM protects it. Cairn posts a function's event with a webhook's signature,
 * and gives each call a new id. The signature proves the call to the route. The answer repeats the id, which tells Cairn that it doesn't
 * come from a login page or a cache. The other side is `shared/edge/push/route.ts`.
 *
 * The route remembers no ids. A transaction commits only while its job's lease lasts, so a repeated request can't commit a job again.
 */
import { createHmac, timingSafeEqual } from "node:crypto";
import type { PushHandler } from "./db/pushed.ts";
import { printError } from "./print-error.ts";
import { refuseUnknownOptions } from "./unknown-options.ts";
import { warnOnce } from "./warn.ts";

export interface RouteOptions {
  /**
   * The value of the subscription's secret, which begins with `whsec_`. To rotate it, give two values with a space between them.
   * While it is undefined, as it may be during a build, the route refuses all requests.
   */
  readonly secret: string | undefined;
}

/** How far the clocks of the two machines may differ. */
const TOLERANCE_SECONDS = 300;
/** The largest message fits, even if JSON escapes each of its bytes. */
const BODY_BYTES_MAX = 8 * 1024 * 1024;

/**
 * Serves `db.handler`, `db.batchHandler` or `db.longHandler` at a URL, for a subscription with the target `{ function: url, secret }`.
 * The handler stops at the subscription's `timeoutSeconds`, so keep that below your platform's limit.
 *
 * @example
 * import { Cairn, routeHandler } from "cairn-client";
 * import { withPostgres } from "cairn-client/postgres";
 * import pg from "pg";
 *
 * const db = await withPostgres(new Cairn(), new pg.Pool());
 * const forward = db.handler(({ body }, tx) => tx.send("payments", body));
 * export const POST = routeHandler(forward, { secret: process.env.CAIRN_SECRET_SHOP });
 */
export const routeHandler = (
  handler: PushHandler,
  options: RouteOptions,
): ((request: Request) => Promise<Response>) => {
  if (typeof handler !== "function") throw new TypeError(NEEDS_HANDLER);
  refuseUnknownOptions("routeHandler()", options, ["secret"]);
  return async (request) => {
    const startMs = Date.now();
    if (typeof request?.headers?.get !== "function") {
      throw new TypeError("the function from routeHandler() needs the web's Request: in Hono, pass it c.req.raw");
    }
    const call = await verify(request, options?.secret);
    if (!("id" in call)) return call;
    const { timeoutSeconds, ...event } = JSON.parse(call.body.toString());
    const getRemainingTimeInMillis = (): number => Math.max(0, startMs + timeoutSeconds * 1_000 - Date.now());
    try {
      const result = await handler(event, { getRemainingTimeInMillis });
      if (!Array.isArray(result?.batchItemFailures)) throw new TypeError(NEEDS_HANDLER);
      return Response.json({ ...result, call: call.id });
    } catch (error) {
      // The errors of jobs are in the result. This is another one, such as a failure to open `db`, and a 500 would cost each job an attempt.
      printError(error);
      return new Response(null, { status: 503 });
    }
  };
};

const NEEDS_HANDLER =
  "routeHandler() needs db.handler(work), or a function that calls it with the event and the context, and returns its result";

/** Returns Cairn's call, or the response that refuses the request. */
const verify = async (request: Request, secret: unknown): Promise<{ id: string; body: Buffer } | Response> => {
  const header = (name: string): string => request.headers.get(`webhook-${name}`) ?? "";
  const id = header("id");
  const timestamp = header("timestamp");
  const keys = String(secret).match(/(?<=whsec_)[A-Za-z0-9+/]{32,}/g);
  if (keys === null) return refuse("the option secret must be the secret's value, which begins with whsec_");
  // A webhook has the same signature, but the sender of its job has chosen the body.
  if (!id.startsWith("call_")) return refuse("it is not from a subscription with the target { function: url, secret }");
  const isFresh = Math.abs(Date.now() / 1_000 - Number(timestamp)) <= TOLERANCE_SECONDS;
  if (!isFresh) return refuse("its timestamp is more than five minutes off, so check the clocks of both machines");
  if (request.bodyUsed) return refuse("its body was already read, so exempt the route from your body parser");
  const body = await bodyOf(request);
  if (body === undefined) return new Response(null, { status: 413 });
  const signatures = header("signature").match(/(?<=v1,)[A-Za-z0-9+/]{43}=/g) ?? [];
  const isSigned = keys.some((key) => {
    const right = createHmac("sha256", Buffer.from(key, "base64")).update(`${id}.${timestamp}.`).update(body).digest();
    return signatures.some((signature) => timingSafeEqual(Buffer.from(signature, "base64"), right));
  });
  if (!isSigned)
    return refuse("its signature is wrong, so give Cairn the same secret, and let nothing change the body");
  return { id, body };
};

/** Only the log says why, because anyone may have sent the request. */
const refuse = (why: string): Response => {
  warnOnce("CAIRN_REQUEST_REFUSED", `routeHandler() has refused a request: ${why}`);
  return new Response(null, { status: 401 });
};

/** Undefined if the body is too large. */
const bodyOf = async ({ body }: Request): Promise<Buffer | undefined> => {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body ?? []) {
    bytes += chunk.length;
    if (bytes > BODY_BYTES_MAX) return undefined;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
};

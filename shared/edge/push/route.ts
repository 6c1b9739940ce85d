/**
 * Calls a function over HTTP, with a function's event and a webhook's signature. The other side is `client/src/route.ts`.
 *
 * Proxies, login pages and caches answer in a route's place, and may answer 200. So no status accepts a message. Only the handler's
 * result does, and only if it repeats the id of this call.
 */
import { randomUUID } from "node:crypto";
import type { Delivered } from "../../domain/delivery.ts";
import { PUSH_ROUTE_BYTES, PUSH_ROUTE_SECONDS_MAX } from "../../domain/limits.ts";
import { type PushOutcome, type Route, webhookOf } from "../../domain/push.ts";
import { callFunction, type Functions, type Invoked } from "./function.ts";
import { outcomeOf, postSigned, type Webhooks } from "./webhook.ts";

/** The route counts its time only from the arrival of the request. */
const COLD_START_SECONDS = 15;
/** A result that names 100 messages twice has about 10 KB. */
const ANSWER_BYTES = 64 * 1024;
const TOO_LARGE: PushOutcome = { kind: "declined", reason: "the route answered 413: raise its limit for bodies" };

export const callRoute = async (
  { functions: { region }, webhooks }: { readonly functions: Functions; readonly webhooks: Webhooks },
  route: Route,
  messages: readonly Delivered[],
  timeoutSeconds: number,
  suspects: readonly Delivered[],
): Promise<readonly PushOutcome[]> => {
  const seconds = Math.min(timeoutSeconds, PUSH_ROUTE_SECONDS_MAX);
  // The calls after a 413 share this time, because the leases are not renewed.
  const endMs = Date.now() + (seconds + COLD_START_SECONDS) * 1000;
  const invoke = (_: string, event: string): Promise<Invoked> => {
    // No message has such an id, so no webhook can pass for an event, whatever its body is.
    const id = `call_${randomUUID()}`;
    const body = Buffer.from(`{"timeoutSeconds":${seconds},${event.slice(1)}`);
    const post = { id, body, type: "application/json", receiver: "the route" };
    const waitSeconds = Math.max(1, Math.ceil((endMs - Date.now()) / 1000));
    return postSigned(webhooks, webhookOf(route), post, waitSeconds, (response) => invokedOf(response, id, seconds));
  };
  for (let sent = messages; ;) {
    const outcomes = await callFunction({ region, invoke }, route.function, sent, seconds, suspects, PUSH_ROUTE_BYTES);
    const tooMany = outcomes.filter((outcome) => outcome === TOO_LARGE).length;
    // A message has failed only if it is too large alone.
    if (tooMany < 2) return messages.map((_, i) => outcomes[i] ?? { kind: "untried" });
    sent = sent.slice(0, Math.floor(tooMany / 2));
  }
};

const invokedOf = async (response: Response, id: string, mayRunSeconds: number): Promise<Invoked> => {
  const { ok, status } = response;
  const result = ok ? await resultOf(response).catch(() => null) : null;
  if (result?.call === id && Array.isArray(result.batchItemFailures)) return { result };
  const reason = `the route answered ${status} without a result of routeHandler(): check its URL, its secret and its log`;
  // A proxy that answers early, or gives up, doesn't end the function.
  const running = (ok || status > 500) && { mayRunSeconds };
  // A proxy answers 502 both while the host is down and if a message has crashed it.
  if (status === 502) return { kind: "blocked", reason, ...running, mayBeCrash: true };
  // A firewall may object to only one message, which must not hold up the others for ever.
  if (ok || [403, 503].includes(status)) return { kind: "blocked", reason, ...running };
  if (status < 400 || [401, 404, 405].includes(status)) return { kind: "refused", reason };
  return status === 413 ? TOO_LARGE : { ...outcomeOf(response, "the route"), ...running };
};

const resultOf = async ({ body }: Response): Promise<{ call?: unknown; batchItemFailures?: unknown } | null> => {
  let text = "";
  for await (const chunk of body ?? []) {
    text += Buffer.from(chunk);
    if (text.length > ANSWER_BYTES) return null;
  }
  return JSON.parse(text);
};

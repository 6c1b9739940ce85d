import type { Route } from "../../shared/api/route.ts";
import { sqsFunction } from "../../shared/api/sqs.ts";
import { type Refusal, refuse } from "../../shared/domain/refusal.ts";
import { notForLimited } from "../../shared/domain/rights.ts";
import { isForLimited } from "../../shared/edge/http/rights.ts";
import type { Caller } from "./token-file.ts";
import type { Tokens } from "./tokens.ts";

/**
 * Decides whether a request may call a route. Returns its caller, or undefined if it needs no token. A request that matches no
 * route needs a token too, with any scope. No refusal quotes the header.
 */
export function admit(
  tokens: Tokens | undefined,
  authorization: readonly string[] | undefined,
  route: Route | undefined,
): Caller | Refusal | undefined {
  const needed = route?.scopes;
  if (tokens === undefined || needed === "public") return undefined;
  const token = tokenIn(authorization);
  if (token === undefined) return refuse("unauthorized", noToken);
  const caller = tokens.find(token);
  if (caller === undefined) {
    return refuse("unauthorized", "the service does not know this token: use one from its token file");
  }
  if (caller.rights !== undefined && route !== undefined) {
    const call = `${route.method} ${route.path}`;
    // Their handlers check the rights, once they have parsed the request.
    return isForLimited(call) || route.lambda === sqsFunction.lambda ? caller : notForLimited(call, needed ?? []);
  }
  if (needed === undefined || needed.some((scope) => caller.scopes.includes(scope))) return caller;
  const detail = `this call needs the scope ${needed.join(" or ")}, but the token has only ${caller.scopes.join(", ")}`;
  return refuse("forbidden", `${detail}: use another token, or add the scope in the token file`);
}

export const tokenIn = (authorization: readonly string[] | undefined): string | undefined =>
  /^Bearer +(.+)$/i.exec(authorization?.join() ?? "")?.[1];

const noToken =
  'this service needs a token: send "Authorization: Bearer TOKEN". The client takes it as the option `token`, the command as CAIRN_TOKEN, and SQS clients use `cairn proxy`';

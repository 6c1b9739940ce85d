import type { CairnError } from "../../client/src/errors.ts";
import type { Route } from "../../shared/api/route.ts";
import { duration } from "../../shared/diagnosis/words.ts";

/** AWS refuses a signature whose time is further off. */
const SIGNATURE_SECONDS = 300;

export type Answer = Pick<CairnError, "status" | "isFromGateway" | "message">;

/** The local service answers 405 if it has the path with another method. */
export const isMissingRoute = ({ status, isFromGateway, message }: Answer): boolean =>
  status === 405 || (status === 404 && (isFromGateway === true || message.includes("there is no route")));

/** The resource of `execute-api:Invoke`. */
export const resourceOf = ({ method, path }: Pick<Route, "method" | "path">): string =>
  `arn:aws:execute-api:REGION:ACCOUNT:API_ID/*/${method}${path.replaceAll(/\{\w+\+?\}/g, "*")}`;

/** What to do about a failed call. API Gateway says only "Forbidden", so the missing permission follows from the route. */
export function adviceOn(answer: Answer, route: Route, headers: Pick<Headers, "get"> | undefined): readonly string[] {
  const { status, isFromGateway } = answer;
  if (status >= 500) {
    const orElse = isFromGateway ? ". If it has no entry, it is throttled or the API lacks lambda:InvokeFunction" : "";
    const requestId = headers?.get("apigw-requestid");
    return [
      `read the log of the function that serves ${route.method} ${route.path}${orElse}`,
      ...(requestId ? [`to find it, search all log groups of the stack for ${requestId}`] : []),
    ];
  }
  if (isMissingRoute(answer)) return ["this route is not deployed there: check the URL, or deploy again"];
  if (status === 401) {
    const reason = /error_description="([^"]+)"/.exec(headers?.get("www-authenticate") ?? "")?.[1];
    return [`the service wants a valid token${reason === undefined ? "" : ` (${reason})`}: set CAIRN_TOKEN`];
  }
  if (status !== 403 || !isFromGateway) return [];
  const [scope] = route.scopes;
  if (process.env.CAIRN_TOKEN?.trim()) {
    return [
      `your token needs the scope "${scope}", after the deployment's scopePrefix if it has one`,
      "if the deployment has no jwtAuthorizer, unset CAIRN_TOKEN",
    ];
  }
  const skewSeconds = Math.abs(Date.parse(headers?.get("date") ?? "") - Date.now()) / 1_000;
  return [
    ...(skewSeconds > SIGNATURE_SECONDS
      ? [`this machine's clock is off by ${duration(skewSeconds)}, too much for a signature: set it first`]
      : []),
    `you need execute-api:Invoke on ${resourceOf(route)}`,
    `in CDK: cairn.grant(role, "${scope}")`,
    "if you have that, check that your credentials are current, and of the deployment's account",
  ];
}

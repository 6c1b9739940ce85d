import { setTimeout as sleep } from "node:timers/promises";
import { isProblem, isSuccess, parsed } from "../../client/src/http/proofs.ts";

/** The headers that put a call into a session and a branch, or make it safe to repeat. */
export interface Scope {
  readonly session?: string;
  readonly epoch?: number;
  readonly xid?: string;
  readonly idempotencyKey?: string;
  /** The service stores the request as a command of the session, and answers before it has run. */
  readonly isAsync?: boolean;
}

/** No response of Cairn arrived, so it is unknown whether the call was applied. */
export class Lost extends Error {}

/** The service refused the call. */
export class Refused extends Error {
  readonly code: string;

  constructor(what: string, code: string, detail: string) {
    super(`${what} was refused: ${code}: ${detail}`);
    this.code = code;
  }
}

const ATTEMPTS = 20;
const WAIT_MS = 200;

/** Makes one call and returns its response body. Retries a 503 as the response says. Throws `Lost` or `Refused`. */
export async function send<Body>(
  baseUrl: string,
  scope: Scope,
  method: string,
  path: string,
  body?: object,
): Promise<Body> {
  for (let attempt = 1; ; attempt += 1) {
    const { status, location, answer } = await exchange(baseUrl + path, method, scope, body);
    if (isSuccess({ method, path, body }, status, answer)) return answer as Body;
    if (scope.isAsync && status === 202 && Object.hasOwn(answer ?? {}, "commandId")) return answer as Body;
    if (status < 400 || !isProblem(answer)) {
      const redirect = location === null ? "" : `, which redirects to ${location},`;
      throw new Lost(`HTTP ${status} for ${method} ${baseUrl}${path}${redirect} is not Cairn's answer`);
    }
    // An acquire may have leased messages already. A second one would lease the next messages.
    const isRepeatable = status === 503 && !path.endsWith("/deliveries");
    if (!isRepeatable || attempt === ATTEMPTS) throw new Refused(`${method} ${path}`, answer.code, answer.detail);
    await sleep(WAIT_MS);
  }
}

async function exchange(url: string, method: string, scope: Scope, body: object | undefined) {
  try {
    const response = await fetch(url, {
      method,
      headers: { "content-type": "application/json", ...headersOf(scope) },
      ...(body !== undefined && { body: JSON.stringify(body) }),
      // `fetch` would turn a POST into a GET.
      redirect: "manual",
      signal: AbortSignal.timeout(60_000),
    });
    return {
      status: response.status,
      location: response.headers.get("location"),
      answer: parsed(await response.text()),
    };
  } catch (error) {
    throw new Lost(`${method} ${url} was not answered`, { cause: error });
  }
}

export const headersOf = ({ session, epoch, xid, idempotencyKey, isAsync }: Scope): Record<string, string> => ({
  ...(session !== undefined && { session }),
  ...(epoch !== undefined && { "session-epoch": String(epoch) }),
  ...(xid !== undefined && { xid }),
  ...(idempotencyKey !== undefined && { "idempotency-key": idempotencyKey }),
  ...(isAsync && { prefer: "respond-async" }),
});

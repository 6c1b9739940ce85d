import type { Incoming } from "../../../../local/http/event.ts";
import type { Reply } from "../../../../local/http/reply.ts";
import { REGION } from "./state.ts";

export interface Request extends Incoming {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: Buffer;
  readonly requestId: string;
}

/** The access key of a request that is signed for this service and region. */
export function callerOf({ headers }: Request, service: string): string {
  const scope = new RegExp(`Credential=([^/]+)/\\d{8}/${REGION}/${service}/`);
  return scope.exec(String(headers.authorization))?.[1] ?? `a caller without a signature for ${service}`;
}

export const jsonReply = (status: number, body: unknown, headers: Reply["headers"] = {}): Reply => ({
  status,
  headers: { "content-type": "application/json", ...headers },
  body: Buffer.from(JSON.stringify(body)),
});

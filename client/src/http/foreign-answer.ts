import type { Problem } from "../api.ts";
import { CairnError } from "../errors.ts";
import { isUnrouted, parsed } from "./proofs.ts";
import type { Answer } from "./transport.ts";

const CODES: Readonly<Record<number, Problem["code"]>> = {
  401: "unauthorized",
  403: "forbidden",
  404: "not-found",
  413: "payload-too-large",
};

interface Circumstances {
  /** The service is known to be at this URL, so a proxy that doesn't find it has lost it only for a while. */
  readonly isKnown: boolean;
  /** What to do about a 401 or a 403. */
  readonly advice: string | undefined;
}

/** The error for a response of a gateway or a proxy. Unless that has refused the call, it counts as no answer. */
export const errorOfForeign = (url: string, answer: Answer, { isKnown, advice }: Circumstances): CairnError => {
  const { status } = answer;
  const retryable = status < 400 || status >= 500 || status === 408 || status === 429 || (status === 404 && isKnown);
  const code = retryable ? "unavailable" : (CODES[status] ?? "invalid-argument");
  const detail = `HTTP ${status} from ${url}${describe(answer)}${advice === undefined ? "" : `. ${advice}`}`;
  return Object.assign(new CairnError({ code, status, retryable, detail }), { isFromGateway: true } as const);
};

const describe = ({ status, headers, text }: Answer): string => {
  const excerpt = text.slice(0, 200);
  const json = parsed(text);
  if (isUnrouted(json)) return `: ${json.detail}. Check the URL, and that a proxy removes its prefix from each path.`;
  if (status >= 400 && (text !== "" || status === 401 || status === 403)) return `: ${excerpt}`;
  const location = status >= 300 && status < 400 ? headers.get("location") : null;
  if (location !== null) {
    return ` redirects to ${location}, where the call would not arrive as it was sent: use the service's final URL, or let the proxy answer 308.`;
  }
  const body = text === "" ? "it is empty" : `it begins with ${JSON.stringify(excerpt)}`;
  const first = status >= 500 ? "that Cairn is running" : "the URL";
  return ` is not Cairn's answer (${body}): check ${first}, and that the proxy passes all its paths to Cairn.`;
};

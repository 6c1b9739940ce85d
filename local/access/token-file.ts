/** The format of a token file. No error quotes the file, because a token may stand in the wrong place of a line. */
import type { Scope } from "../../shared/api/route.ts";
import { isName, NAME_SHAPE } from "../../shared/domain/name.ts";
import { isPattern, type Rights, rightKinds } from "../../shared/domain/rights.ts";

/** The owner of a token. */
export interface Caller {
  readonly name: string | undefined;
  readonly scopes: readonly Scope[];
  /** Of a token that is limited to some queues and exchanges. It has no scopes. */
  readonly rights?: Rights;
}

export const allScopes: readonly Scope[] = ["send", "receive", "manage", "transact", "operate"];

/** The service does not slow down a caller who guesses, so a token must be too long for that. */
const SHORTEST_TOKEN = 16;
/** Far below the size that a proxy allows for a header. */
const LONGEST_TOKEN = 512;
/** The characters of a bearer token (RFC 6750). */
const tokenShape = /^[\w.~+/-]+=*$/;

/** Read as UTF-8, such text has a NUL beside each character. */
const IN_UTF_16 = "it has text in UTF-16, which Windows PowerShell writes with > and >>: save it as UTF-8";

/** Returns the callers by token, or what is wrong with the text. */
export function parseTokens(text: string): ReadonlyMap<string, Caller> | string {
  const callers = new Map<string, Caller>();
  for (const [at, [token, ...fields]] of wordsByLine(text).entries()) {
    if (token === undefined) continue;
    const caller = callerOf(token, fields);
    if (typeof caller === "string" && text.includes("\0")) return IN_UTF_16;
    if (typeof caller === "string") return `line ${at + 1} ${caller}`;
    if (callers.has(token)) return `line ${at + 1} repeats the token of an earlier line: delete one of them`;
    callers.set(token, caller);
  }
  return callers.size > 0 ? callers : "it has no token: add a line with the output of `openssl rand -hex 32`";
}

/** Without comments. A byte order mark and a carriage return count as white space. */
export const wordsByLine = (text: string): readonly (readonly string[])[] =>
  text.split(/\r\n?|\n/).map((line) => line.replace(/(^|\s)#.*/s, "").match(/\S+/g) ?? []);

/** Returns the caller of one line, or what is wrong with it. */
export function callerOf(token: string, fields: readonly string[]): Caller | string {
  if (!tokenShape.test(token) || token.length < SHORTEST_TOKEN || token.length > LONGEST_TOKEN) {
    return `must begin with a token of ${SHORTEST_TOKEN} to ${LONGEST_TOKEN} characters of A-Z a-z 0-9 . _ ~ + / -: make one with \`openssl rand -hex 32\``;
  }
  const values = ["name", "scopes", ...rightKinds].map((key) =>
    fields.find((field) => field.startsWith(`${key}=`))?.slice(key.length + 1),
  );
  if (fields.length > values.filter((value) => value !== undefined).length) {
    return 'has an unknown or repeated field: write it like "TOKEN name=shop scopes=send,receive" or "TOKEN name=shop send=payments,mail.* receive=orders publish=events", without spaces in the lists';
  }
  const [name, list, ...limits] = values;
  if (name !== undefined && !isName(name)) return `has an invalid name: it ${NAME_SHAPE}`;
  if (name?.includes(token)) return "has its token in its name, which is logged: choose another name";
  if (limits.some((limit) => limit !== undefined)) {
    if (list !== undefined) return "has both scopes= and send=, receive= or publish=: use a token for each";
    return limitedCaller(name, limits);
  }
  const scopes = list?.split(",") ?? allScopes;
  if (!scopes.every(isScope)) return `has an unknown scope: use ${allScopes.join(", ")}, with commas and no spaces`;
  return { name, scopes };
}

/** `limits`: in the order of `rightKinds`. */
function limitedCaller(name: string | undefined, limits: readonly (string | undefined)[]): Caller | string {
  // Without a name, it would share the idempotency keys of all callers that have none.
  if (name === undefined) return "limits its token to some queues, so it needs a name: add one, such as name=shop";
  const [send = [], receive = [], publish = []] = limits.map((limit) => limit?.split(","));
  return [...send, ...receive, ...publish].every(isPattern)
    ? { name, scopes: [], rights: { send, receive, publish } }
    : "has an invalid queue or exchange: list names, or their beginnings with a * at the end, as in send=payments,mail.*";
}

const isScope = (word: string): word is Scope => allScopes.some((scope) => scope === word);

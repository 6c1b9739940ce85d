/** The rights of a limited token: `send` to and `receive` from queues, and `publish` to exchanges. */
import { isName } from "./name.ts";
import { type Refusal, refuse } from "./refusal.ts";

export const rightKinds = ["send", "receive", "publish"] as const;

export type RightKind = (typeof rightKinds)[number];

/** Each pattern is a name, or the beginning of names and `*`. */
export type Rights = Readonly<Record<RightKind, readonly string[]>>;

export const isPattern = (text: string): boolean => isName(text.replace(/\*$/, "x"));

export const hasRight = (rights: Rights, kind: RightKind, name: string): boolean =>
  rights[kind].some((pattern) => (pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern));

/** The same whether the queue exists or not. By `errors`, a client tells it from a refusal of all its calls. */
export const missingRight = (kind: RightKind, name: string): Refusal => {
  const message = `lacks the right ${kind}=${name}`;
  const detail = `the token ${message}: add the name to its line in the token file, or use another token`;
  return { ...refuse("forbidden", detail), errors: [{ path: "token", message }] };
};

/** For what no right allows. `scopes`: those that allow it. */
export const notForLimited = (what: string, scopes: readonly string[]): Refusal =>
  refuse(
    "forbidden",
    `a token that is limited to some queues may not use ${what}: use a token with the scope ${scopes.join(" or ")}`,
  );

import { isDeepStrictEqual } from "node:util";

export const say = (text: string): void => console.log(`\n${text}`);

/** Ends the tour unless the claim holds. */
export function check(claim: string, found: unknown, expected: unknown): void {
  if (!isDeepStrictEqual(found, expected))
    throw new Error(`it is not true that ${claim}: expected ${shown(expected)}, but found ${shown(found)}`);
  console.log(`  ok: ${claim}`);
}

/** JSON, with only the length of binary values. */
export const shown = (value: unknown): string =>
  JSON.stringify(value, function (this: Record<string, unknown>, name: string, json: unknown) {
    const original = this[name];
    return original instanceof Uint8Array ? `(${original.length} bytes)` : json;
  }) ?? "(no body)";

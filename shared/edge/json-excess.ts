/** Parsed JSON can take thirty times the memory of its text, and an embedded service shares its heap with an application. */
import { JSON_CONTAINERS, JSON_DEPTH } from "../domain/limits.ts";

/** Why this text must not be parsed, as the rest of a sentence about it. The text need not be valid JSON. */
export function excessIn(json: string): string | undefined {
  if (json.length <= JSON_DEPTH) return undefined;
  let depth = 0;
  let containers = 0;
  for (let at = 0; at < json.length; at++) {
    const character = json[at];
    if (character === '"') at = endOfString(json, at);
    else if (character === "]" || character === "}") depth--;
    else if (character === "[" || character === "{") {
      if (++depth > JSON_DEPTH) return `is nested more than ${JSON_DEPTH} levels deep: send such data as a string`;
      if (++containers > JSON_CONTAINERS)
        return `has more than ${JSON_CONTAINERS} lists and objects: split the request`;
    }
  }
  return undefined;
}

function endOfString(json: string, start: number): number {
  for (let at = json.indexOf('"', start + 1); at !== -1; at = json.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (json[at - 1 - backslashes] === "\\") backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return json.length;
}

/**
 * A large record is copied several times on its way to the store, and V8 lets hundreds of megabytes of such copies gather before it frees
 * them. The command often runs on a small machine, so it collects them itself.
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { CommitRecord } from "./logs.ts";

const EVERY_CHARACTERS = 8_000_000;

let characters = 0;
let collect: (() => void) | undefined;

/** Call it for each record that is read. */
export function collectGarbage({ sent }: CommitRecord): void {
  characters += sent?.length ?? 0;
  if (characters < EVERY_CHARACTERS) return;
  characters = 0;
  setFlagsFromString("--expose-gc");
  collect ??= runInNewContext("gc") as () => void;
  collect();
}

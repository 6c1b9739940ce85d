/** A reason in one line, for the command and the console. It also runs in a browser. */
import { GAP, titleOf } from "../domain/error-titles.ts";
import { oneLine } from "./words.ts";

/** A long cause leaves so much of a line to the error that wraps it. */
const WRAPPER_WIDTH = 18;

/** The first line of a wrapped error says little, as in "fetch failed". So a reason that has a cause is shown by its title. */
export function reasonLine(reason: string, width: number): string {
  const [headline = "", cause] = titleOf(reason).split(GAP);
  if (cause === undefined) return oneLine(reason.trim().split("\n", 1).join(), width);
  return oneLine(`${oneLine(headline, Math.max(WRAPPER_WIDTH, width - cause.length - 1))} ${cause}`, width);
}

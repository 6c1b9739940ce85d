import { onTestFinished, vi } from "vitest";
import { givenWarnings } from "../../../client/src/warn.ts";

/** A list that gets the warnings of this test as "code: text", even those that an earlier test has caused, too. */
export function watchWarnings(): string[] {
  givenWarnings.clear();
  const warnings: string[] = [];
  const spy = vi.spyOn(process, "emitWarning").mockImplementation((text, options) => {
    warnings.push(`${options?.code}: ${text}`);
  });
  onTestFinished(() => spy.mockRestore());
  return warnings;
}

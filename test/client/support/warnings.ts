import { onTestFinished, vi } from "vitest";
import { givenWarnings } from "../../../client/src/warn.ts";

/** Collects the warnings from now until the end of the test, instead of printing them. */
export function watchWarnings() {
  givenWarnings.clear();
  const spy = vi
    .spyOn(process, "emitWarning")
    .mockClear()
    .mockImplementation(() => {});
  onTestFinished(() => spy.mockRestore());
  return {
    codes: (): string[] => spy.mock.calls.map(([, how]) => Object(how).code),
    text: () => spy.mock.calls.map(([text]) => text).join("\n"),
  };
}

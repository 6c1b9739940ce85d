/** Whether a plain job takes two phases on PostgreSQL depends on how often its process sends. A test must not leave that to the machine. */
import { afterAll, beforeEach, type MockInstance, vi } from "vitest";
import { Quiet } from "../../../client/src/outbox/quiet.ts";
import { onTestFinished } from "./side-by-side.ts";

export type Pace = "quiet" | "busy";

/** Applies to all clients of this process, until the test ends. Returns a function that changes the pace. */
export function setPace(first: Pace): (pace: Pace) => void {
  const spy = vi.spyOn(Quiet.prototype, "isQuiet").mockReturnValue(first === "quiet");
  onTestFinished(() => spy.mockRestore());
  return (pace) => void spy.mockReturnValue(pace === "quiet");
}

/** For a file whose subject is two phases. Its tests may run side by side. */
export function useQuietPace(): void {
  let spy: MockInstance | undefined;
  beforeEach(() => {
    spy = vi.spyOn(Quiet.prototype, "isQuiet").mockReturnValue(true);
  });
  afterAll(() => spy?.mockRestore());
}

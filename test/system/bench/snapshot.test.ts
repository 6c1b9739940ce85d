// tags: nightly
import { expect, it } from "vitest";
import { measureSnapshot } from "../../../bench/peers/snapshot.ts";

it("an old snapshot slows Cairn at most twice as much as pg-boss", async () => {
  const lines: string[] = [];
  const isMet = await measureSnapshot((line) => lines.push(line), 1_000);

  expect(isMet, lines.join("\n")).toBe(true);
});

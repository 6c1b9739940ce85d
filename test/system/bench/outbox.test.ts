// tags: nightly
import { expect, it } from "vitest";
import { measureOutbox } from "../../../bench/outbox.ts";

it("the benchmark of the outbox runs each kind of row", async () => {
  const lines: string[] = [];
  await measureOutbox((line) => lines.push(line), "embedded.*refused|^keyed", 0.01);

  expect(lines.slice(2)).toEqual([expect.stringMatching(/\d × \d+ ms/), expect.stringMatching(/\d+ a second/)]);
});

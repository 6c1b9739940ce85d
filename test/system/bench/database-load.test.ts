// tags: nightly
import { expect, it } from "vitest";
import { measureDatabaseLoad } from "../../../bench/peers/database-load.ts";

it("counts the statements and the WAL of each kind of work", async () => {
  const lines: string[] = [];
  await measureDatabaseLoad((line) => lines.push(line), 0.1);
  const [idle, , alone, together] = lines.slice(2).map((line) => line.split("|").slice(2, 4).map(Number));

  expect(idle?.[0]).toBeGreaterThan(0);
  expect(together?.[1]).toBeGreaterThan(300);
  expect(alone?.[1]).toBeGreaterThan(Number(together?.[1]));
});

// tags: nightly
import { expect, it } from "vitest";
import { measureDefaults } from "../../../bench/embedded/defaults.ts";
import { measureEmbedded } from "../../../bench/embedded/embedded.ts";

it("measures a row of each table in real processes, and pays each order once", async () => {
  const lines: string[] = [];
  const only = "^2 processes.*side by side|work.*backlog|Cairn, another|waiting consumer";
  await measureEmbedded((line) => lines.push(line), { only, scale: 0.02, rounds: 1 });

  expect(lines.filter((line) => /\| \d[\d.]* +\|/.test(line))).toEqual([
    expect.stringMatching(/^\| 2 processes.* (\| [\d.]+ +){7}\|/),
    expect.stringMatching(/^\| work\(\), defaults/),
    expect.stringMatching(/^\| work\(\), tuned.* (\| [\d.]+ +){3}\|/),
    expect.stringMatching(/^\| Cairn, another process.*≤ 50 ms/),
    expect.stringMatching(/^\| idle, with a waiting consumer +\| [1-7] +\| [\d.]+ +\|/),
  ]);
});

it("compares the defaults with pg-boss, and handles each job once", async () => {
  const lines: string[] = [];
  await measureDefaults((line) => lines.push(line), { only: "keys; 4.*backlog|import|quiet", scale: 0.02, rounds: 1 });

  expect(lines.slice(2)).toEqual([
    expect.stringMatching(/^\| keys; 4.*\(\d+\) +(\| [\d.]+ +)\| ≥ 0.9/),
    expect.stringMatching(/^\| an import.*\(\d+\) +\| [\d.]+ +\|/),
    ...Array(2).fill(expect.stringMatching(/: [\d.]+ (round trips|ms)/)),
  ]);
});

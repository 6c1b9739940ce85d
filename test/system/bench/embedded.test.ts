// tags: nightly
import { expect, it } from "vitest";
import { measureDefaults } from "../../../bench/embedded/defaults.ts";
import { measureEmbedded } from "../../../bench/embedded/embedded.ts";
import { measureEndurance } from "../../../bench/embedded/endurance.ts";
import { measureInterfaces } from "../../../bench/interfaces.ts";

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
  await measureDefaults((line) => lines.push(line), {
    only: "keys; 4.*backlog|keys; 1.*new|import|quiet",
    scale: 0.02,
    rounds: 1,
  });

  expect(lines.slice(2)).toEqual([
    expect.stringMatching(/^\| keys; 4.*\(\d+\) +(\| [\d.]+ +)\| ≥ 0.9/),
    expect.stringMatching(/^\| keys; 1.*new processes.*\(\d+\) +(\| [\d.]+ +)\| ≥ 0.7/),
    expect.stringMatching(/^\| an import.*\(\d+\) +\| [\d.]+ +\|/),
    ...Array(2).fill(expect.stringMatching(/: [\d.]+ (round trips|ms)/)),
  ]);
});

it("measures the rate and the memory with a long backlog, and beside a snapshot", async () => {
  const lines: string[] = [];
  await measureEndurance((line) => lines.push(line), { scale: 0.005, rounds: 1 });

  expect(lines.slice(2)).toEqual(Array(2).fill(expect.stringMatching(/(\| [\d.]+ +){4}\| m/)));
});

it("compares each interface on PostgreSQL with the last release", async () => {
  const lines: string[] = [];
  await measureInterfaces((line) => lines.push(line), { only: "^[^M].*KB", scale: 0.05, rounds: 1 });

  expect(lines.slice(2)).toEqual(Array(4).fill(expect.stringMatching(/(\| [\d.]+ +){2}\| m/)));
});

// tags: slow needs-time
import { expect, it } from "vitest";
import { itInRelease } from "../../support/suite/release-only.ts";
import { isFull, isLong, sampleOf } from "../../support/suite/size.ts";
import { missesOf, play, type Setup } from "./play.ts";
import { mixOf, shapes } from "./shapes.ts";

const seed = Number(process.env.SEED ?? 1);

const mixes = Array.from({ length: isLong ? 24 : 6 }, (_, i) => 100 * (seed - 1) + i + 1);
const all = [...Object.entries(shapes), ...mixes.map((number) => [`mix ${number}`, mixOf(number)] as const)];

const expectGood = async (setup: Setup) =>
  expect(missesOf(setup, await play({ ...setup, seed })), JSON.stringify(setup)).toEqual([]);

it.each(all)("600 jobs run in order, in time and with few reads: %s", (_, shape) => expectGood({ shape, size: 600 }));

it.each(sampleOf(all, 6))("so do 6,000: %s", (_, shape) => expectGood({ shape, size: 6_000 }));

it.each(sampleOf(all, 6))("and so they do with 12 functions: %s", (_, shape) =>
  expectGood({ shape, size: isFull ? 6_000 : 600, processes: 12, areFunctions: true }),
);

itInRelease("four processes read little behind tenants' floods", async () => {
  const { violations, records } = await play({ shape: shapes["floods among reminders"], size: 6_000, processes: 4 });
  expect(violations).toEqual([]);
  expect(records).toBeLessThan(150);
});

it("without outlines, the check notices that a small group is slow and costly", async () => {
  const setup = { shape: shapes["a small group beside stuck ones"], size: 6_000, megabytes: 0 };
  expect(missesOf(setup, await play(setup)).join()).toMatch(/a group was refused.*records/);
});

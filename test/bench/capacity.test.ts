import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { capacityRows, isMet } from "../../bench/capacity/capacity-rows.ts";
import { type CapacityService, startCapacityService } from "../../bench/capacity/capacity-service.ts";
import type { Figure } from "../../bench/capacity/row.ts";
import { page, section, tableRows } from "../docs/markdown.ts";

let service: CapacityService | undefined;

beforeAll(async () => {
  service = await startCapacityService();
});

afterAll(async () => {
  await service?.stop();
});

const measured = new Map<string, readonly Figure[]>();

describe("cost ceilings", () => {
  test.each(capacityRows)("$name", async (row) => {
    if (service === undefined) throw new Error("the service was not started");
    const figures = await row.measure(service);
    measured.set(row.name, figures);
    expect(figures.some(({ ceiling }) => ceiling !== undefined)).toBe(true);
    expect(figures.filter((figure) => !isMet(figure))).toEqual([]);
  });
});

/** The rows of docs/cost.md, and those that measure them. */
const works = [
  ["send, receive and accept, one message a call", "enqueue + acquire + accept, one small message a call"],
  ["the same, 10 messages a call", "the same, 10 × 1 KB a call, with retentionSeconds"],
  ["the same, 100 messages a call", "the same, 100 × 1 KB a call, with retentionSeconds"],
  ["send with a database transaction", "prepare with one enqueue in the call, then commit"],
  [
    "accept one and send one with a database transaction",
    "prepare with one accept and one enqueue in the call, then commit",
  ],
  [
    "accept one and send one together, without a database",
    "one-phase commit with one accept and one enqueue in the call",
  ],
] as const;

test("the cost page has the measured units", () => {
  const unitsOf = (figures: readonly Figure[], unit: string) =>
    figures.reduce((sum, figure) => sum + (figure.of.startsWith(unit) ? figure.measured : 0), 0);
  const [, ...rows] = tableRows(section(page("docs/cost.md"), "A million messages"));

  expect(rows.map(([work]) => work)).toEqual(works.map(([work]) => work));
  for (const [i, [, name]] of works.entries()) {
    const [, , wru, rru] = rows[i] ?? [];
    const figures = measured.get(name) ?? [];
    expect(Number(wru), name).toBeCloseTo(unitsOf(figures, "WRU"), 1);
    expect(Number(rru), name).toBeCloseTo(unitsOf(figures, "RRU"), 1);
  }
});

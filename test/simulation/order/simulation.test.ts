// tags: slow
import { expect, it } from "vitest";
import { timesOf } from "../../support/suite/size.ts";
import { Chance } from "../history/random.ts";
import { Scheduler } from "../scheduler/scheduler.ts";
import { backlogs } from "./backlogs.ts";
import { play } from "./play.ts";

/** `SEED` is one number, or a range such as 20-40. */
const [FIRST = 1, LAST = FIRST] = process.env.SEED?.split("-").map(Number) ?? [1, timesOf(1, 4, 40)];

const cases = (["group", "session"] as const).flatMap((order) =>
  Object.entries(backlogs).map((one) => [order, ...one] as const),
);

it.for(cases)("slow calls keep each %s in order, behind %s", async ([order, name, backlog]) => {
  for (let seed = FIRST; seed <= LAST; seed++) {
    const scheduler = new Scheduler(seed);
    const found = await scheduler.run(() => play(order, backlog, scheduler, new Chance(seed)));
    const replay = `SEED=${seed} npm test -- test/simulation/order -t "${order} in order, behind ${name}"`;
    expect.soft(found, replay).toEqual({ violations: [], left: 0, hasTakenShortcut: true });
  }
});

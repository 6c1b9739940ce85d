// tags: nightly
import { expect, it } from "vitest";
import { isFull } from "../../support/suite/size.ts";
import { Chance } from "../history/random.ts";
import { Scheduler } from "../scheduler/scheduler.ts";
import { backlogs } from "./backlogs.ts";
import { play } from "./play.ts";

/** `SEED` is one number, or a range such as 20-40. */
const [FIRST = 1, LAST = FIRST] = process.env.SEED?.split("-").map(Number) ?? [1, isFull ? 30 : 3];

it.for(Object.entries(backlogs))("slow calls keep each group in order, behind %s", async ([name, backlog]) => {
  for (let seed = FIRST; seed <= LAST; seed++) {
    const scheduler = new Scheduler(seed);
    const found = await scheduler.run(() => play(backlog, scheduler, new Chance(seed)));
    const replay = `SEED=${seed} npm test -- test/simulation/order -t "${name}"`;
    expect.soft(found, replay).toEqual({ violations: [], left: 0, hasTakenShortcut: true });
  }
});

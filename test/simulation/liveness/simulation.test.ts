// tags: nightly
import { describe, expect, it } from "vitest";
import { withLog } from "../../../shared/telemetry/log.ts";
import { timesOf } from "../../support/suite/size.ts";
import { Chance } from "../history/random.ts";
import { Scheduler } from "../scheduler/scheduler.ts";
import { type Kind, play } from "./play.ts";

/** `SEED` is one number, or a range such as 20-40. */
const [FIRST = 1, LAST = FIRST] = process.env.SEED?.split("-").map(Number) ?? [1, timesOf(1, 2, 8)];
/** A change of the code changes each run. So further seeds follow, up to this one, until each rare situation has been reached. */
const LAST_SPARE = process.env.SEED === undefined ? 12 : LAST;

const kinds: Readonly<Record<string, Kind>> = {
  "only tenants": { tenants: true },
  "only priorities": { priorities: 3 },
  "tenants and priorities": { tenants: true, priorities: 2 },
  push: { tenants: true, priorities: 2, isPushed: true },
  "reminders alone": { priorities: 2, hasReminders: true },
  "reminders of tenants": { tenants: true, hasReminders: true },
  "reminders that are pushed": { priorities: 2, isPushed: true, hasReminders: true },
};

describe("a job that may run starts in time, no job passes its key's retry, and limits hold", () => {
  it.for(Object.entries(kinds))("with %s", async ([name, kind]) => {
    const missing = new Set([
      ...(kind.hasReminders ? ["a span had gaps"] : []),
      ...(kind.tenants && !kind.hasReminders ? ["a job could run behind a blocked flood"] : []),
      "a key's next job was in another partition than its retry",
    ]);
    for (let seed = FIRST; seed <= (missing.size > 0 ? LAST_SPARE : LAST); seed++) {
      const [scheduler, errors] = [new Scheduler(seed), [] as string[]];
      // Expected errors are logged without a stack.
      const log = (line: string) => line.includes('"stack"') && errors.push(line);
      const { reached, ...found } = await scheduler.run(() =>
        withLog(log, () => play(kind, scheduler, new Chance(seed))),
      );
      const replay = `SEED=${seed} npm test -- test/simulation/liveness -t "${name}"`;
      expect.soft({ ...found, errors }, replay).toEqual({ violations: {}, left: 0, errors: [] });
      for (const one of reached) missing.delete(one);
    }

    if (process.env.SEED === undefined) expect([...missing]).toEqual([]);
  });
});

// tags: nightly
/** In histories of the whole API, a member rarely ends in an unusual way. These have only steps that add or remove messages. */
import * as fc from "fast-check";
import { expect, it, vi } from "vitest";
import { useInProcessService } from "../../support/in-process.ts";
import { acquire } from "./acquire-commands.ts";
import { complete } from "./branch-commands.ts";
import { COUNTED_AS } from "./cohorts.ts";
import { enqueue } from "./enqueue-commands.ts";
import { deleteQueue, purge } from "./queue-commands.ts";
import { redrive } from "./redrive-commands.ts";
import { begin, beginnings, drain } from "./run.ts";
import { advance } from "./session-commands.ts";
import { eachChoice, settingsOf } from "./settings.ts";
import { accept, reject, release } from "./settle-commands.ts";
import { bringWork } from "./work-commands.ts";
import { type Clock, World } from "./world.ts";

const service = useInProcessService();

const ENDS = [...Object.keys(COUNTED_AS), "moved", "retried"].toSorted();

const round = [
  enqueue,
  enqueue,
  enqueue,
  enqueue,
  bringWork,
  purge,
  purge,
  acquire,
  reject,
  redrive,
  redrive,
  redrive,
  acquire,
  release,
  acquire,
  accept,
  complete,
  advance,
];
const history = fc.tuple(beginnings, fc.tuple(...round, ...round, ...round, deleteQueue));

const removesMessages = (choice: number): boolean => {
  const { overflow, retentionSeconds, messageTtlSeconds, maxDeliveries } = settingsOf(choice, "a");
  return overflow === "ring" || retentionSeconds !== null || messageTtlSeconds !== null || maxDeliveries === 1;
};

it("the counts of a cohort match the reference broker, however its members end", async ({ onTestFinished }) => {
  const clock: Clock = { nowMs: Math.floor(Date.now() / 1000) * 1000 };
  const now = vi.spyOn(Date, "now").mockImplementation(() => clock.nowMs);
  onTestFinished(() => now.mockRestore());
  const processes = [await service.process("one"), await service.process("two")];
  const reached = new Set<string>();
  const choices = eachChoice.filter(removesMessages);
  for (const [seed, choice] of [...choices, ...choices, ...choices].entries()) {
    if (seed >= choices.length && reached.size === ENDS.length) break;
    for (const [beginning, commands] of await fc.sample(fc.noBias(history), { seed, numRuns: 1 })) {
      const w = new World(processes, clock, seed);
      try {
        await begin(w, { ...beginning, queues: [choice, choice, choice, 0, 0], isCrowded: false, hasCohorts: true });
        await fc.asyncModelRun(() => ({ model: w, real: w }), commands);
        await drain(w);
      } catch (cause) {
        throw new Error(w.history.join("\n"), { cause });
      }
      for (const end of w.broker.cohorts.reached) reached.add(end);
    }
  }

  expect([...reached].toSorted()).toEqual(ENDS);
});

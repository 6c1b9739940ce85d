import { keyOf, pushedPk } from "../../records/keys.ts";
import { logProblem } from "../../telemetry/log.ts";
import type { Context } from "../core/context.ts";
import { forEachConcurrently } from "../core/lists.ts";
import { pagesOfNames, rotateByTime } from "../core/paging.ts";
import { nextDue } from "./next-due.ts";
import { loadDispatcher, ring } from "./ring.ts";

/**
 * Starts the dispatchers that sleep although a message is due: after a lost bell, a crash, or a long delay. `isRestart`: also those
 * that seem awake, because their process is known to have ended.
 */
export const tick = async (context: Context, isRestart = false): Promise<void> =>
  forEachConcurrently(rotateByTime(await pushedQueues(context), context.now()), async (queue) => {
    if (context.now() >= context.stopAtMs) return;
    try {
      const state = await loadDispatcher(context, queue);
      const isNeeded = state.untilMs > context.now() ? isRestart : (await nextDue(context, queue)) !== undefined;
      if (isNeeded) await ring(context, queue, state);
    } catch (error) {
      logProblem("could not look for messages to push; the next tick will", { queue }, error);
    }
  });

export const pushedQueues = async (context: Context): Promise<readonly string[]> =>
  (await Array.fromAsync(pagesOfNames(context, pushedPk))).flat().map((item) => keyOf(item).sk);

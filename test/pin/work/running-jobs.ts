/** A running job with progress, and cancelled jobs whose handlers have and have not ended. */
import { expectOk } from "../../support/steps/moves.ts";
import { cancelKey, sendProgress } from "../../support/steps/running.ts";
import { declare, HOUR, send, sendAndLease, type Work } from "../stage.ts";

/** The key `stopping` was sent again after its cancel, so a new job waits for the old handler. */
export const runningJobs: Work = async ({ c, answers, deliveries, jobs }) => {
  await declare(c, { "running-letters": {}, running: { deadLetterQueue: "running-letters", maxDeliveries: 1 } });
  const start = async (key: string): Promise<string> => {
    deliveries[key] = await sendAndLease(c, "running", { body: key, key });
    jobs[key] = String(expectOk(await c.outcome("running", key)).job);
    return deliveries[key];
  };
  expectOk(await sendProgress(c, await start("halfway"), '{"page":5}', HOUR));
  answers.halfway = expectOk(await c.findKey("running", "halfway")).messages;

  const stopped = await start("stopped");
  expectOk(await cancelKey(c, "running", "stopped"));
  expectOk(await c.release([stopped]));

  await start("stopping");
  expectOk(await cancelKey(c, "running", "stopping"));
  await send(c, "running", { body: "successor", key: "stopping" });
};

/** Runs of each outcome, the minutes of a chart, and deliveries whose runs have not ended. */
import { takeAs } from "../../support/steps/history.ts";
import { expectOk, expectXa } from "../../support/steps/moves.ts";
import { cancelKey } from "../../support/steps/running.ts";
import { timersOn } from "../../support/steps/timers.ts";
import { declare, HOUR, START_MS, type Stage, send, type Work } from "../stage.ts";

const setting = { doneSeconds: 2 * HOUR, failedSeconds: 48 * HOUR, bodyBytes: 8 };

/** The chart of `history` has a stored minute, and a later one that is still open. */
export const history: Work = async (stage) => {
  const { c, answers, wait, runSchedule } = stage;
  await declare(c, {
    "history-letters": {},
    "history-moved": {},
    history: { history: setting, tenants: true, deadLetterQueue: "history-letters" },
  });
  await endDeliveries(stage);
  await endWaitingJobs(stage);
  expectOk(await timersOn(c, "history").set("tick", { inSeconds: 1, message: { body: "timed", messageId: "timed" } }));
  wait(120);
  await runSchedule();
  expectOk(await c.accept(await takeAs(c, "worker", "history")));

  answers.runs = expectOk(await c.runs("history")).runs;
  answers.chart = expectOk(await c.chart("history", { since: new Date(START_MS).toISOString(), stepMinutes: 1 }));
};

/** The job's name is its key and its id. */
const sendJob = ({ c }: Stage, name: string): Promise<void> =>
  send(c, "history", { body: `grüße ${name}`, messageId: name, key: name, tenant: "acme" });

async function endDeliveries(stage: Stage): Promise<void> {
  const { c, wait } = stage;
  const next = (leaseSeconds = HOUR): Promise<readonly string[]> => takeAs(c, "worker", "history", { leaseSeconds });
  await sendJob(stage, "retried");
  expectOk(await c.release(await next(), { countDelivery: false }));
  expectOk(await c.release(await next(), { reason: "SMTP 451" }));
  await next(1);
  wait(5);
  expectOk(await c.accept(await next()));

  await sendJob(stage, "dead");
  const last = await next();
  wait(5);
  expectOk(await c.reject(last, "no such user"));
  expectOk(await c.call("PATCH", "/queues/history", { body: { deadLetterQueue: null, retentionSeconds: 1 } }));
  await sendJob(stage, "dropped");
  const tooOld = await next();
  wait(2);
  expectOk(await c.release(tooOld, { reason: "spam" }));
  expectOk(await c.call("PATCH", "/queues/history", { body: { retentionSeconds: null } }));
}

async function endWaitingJobs(stage: Stage): Promise<void> {
  const { c, jobs } = stage;
  for (const name of ["removed", "cancelled", "moved"]) await sendJob(stage, name);
  expectOk(await c.removeKey("history", "removed"));
  expectOk(await cancelKey(c, "history", "cancelled"));
  jobs.moved = String(expectOk(await c.outcome("history", "moved")).job);
  expectOk(await c.redrive("history", "history-moved"));
}

/** So many runs of one second are stored deflated. */
export const deflatedRuns: Work = async ({ c }) => {
  await declare(c, { "many-runs": {} });
  await send(c, "many-runs", ...Array.from({ length: 40 }, (_, i) => ({ body: "", messageId: `m${i}` })));
  expectOk(await c.accept(await takeAs(c, "worker", "many-runs")));
};

/** Two named consumers share one batch. One has a lease, and the other has prepared a branch. */
export const namedConsumers: Work = async ({ c, deliveries }) => {
  await declare(c, { named: {} });
  await send(c, "named", ...["leased", "held"].map((body) => ({ body, messageId: body })));
  const one = { maxMessages: 1, leaseSeconds: HOUR };
  deliveries.named = String((await takeAs(c, "first", "named", one))[0]);
  expectXa(await c.prepare("1.0b.", { accept: await takeAs(c, "second", "named", one) }), "XA_OK");
};

/** Messages whose time the service has chosen or must keep. */
import { takeAtAttempts } from "../../support/steps/backoff.ts";
import { expectOk, expectXa } from "../../support/steps/moves.ts";
import { delayedOn } from "../../support/steps/times.ts";
import { declare, HOUR, type Work } from "../stage.ts";

/** A prepared branch has a message with `at`. */
export const dueTime: Work = async ({ c, answers }) => {
  await declare(c, { due: {} });
  const at = new Date(Date.now() + HOUR * 1_000).toISOString();
  answers.dueAt = at;
  expectXa(await c.prepare("1.d0.", { enqueue: [{ queue: "due", messages: [{ body: "on time", at }] }] }), "XA_OK");
};

/** A rollback has given two messages of one hold a backoff each, for the attempts 12 and 13. */
export const backoffs: Work = async ({ c, answers }) => {
  const queue = "backed-off";
  expectOk(await c.call("PATCH", `/queues/${queue}`, { body: { declare: true } }));
  expectXa(await c.prepare("1.d1.", { accept: await takeAtAttempts(c, queue, [12, 13]) }), "XA_OK");
  expectXa(await c.rollback("1.d1.", { backoff: true }), "XA_OK");
  answers.backoffs = await delayedOn(c, queue);
};

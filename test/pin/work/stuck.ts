/** A stuck job for which its group waits, in a queue that remembers which settings its declaration has named. */
import { expectOk } from "../../support/steps/moves.ts";
import { lease, send, type Work } from "../stage.ts";

export const stuckJob: Work = async ({ c, code, url }) => {
  await new code.client.Cairn({ url })
    .queue("stuck")
    .declare({ maxDeliveries: 1, rateLimit: { messages: 50, seconds: 1 } });
  await send(c, "stuck", { body: "pay", group: "order" }, { body: "ship", group: "order" });
  expectOk(await c.release([await lease(c, "stuck", "pay")], { reason: "the bank is down" }));
};

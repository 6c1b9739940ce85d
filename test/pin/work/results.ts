/** Jobs that have ended in each way, and jobs that have not ended yet. */
import { expectOk, expectXa } from "../../support/steps/moves.ts";
import { acceptWith, failWith, withValues } from "../../support/steps/results.ts";
import { declare, send, sendAndLease, type Work } from "../stage.ts";

export const results: Work = async ({ c, deliveries, jobs }) => {
  await declare(c, { "result-letters": {}, results: { deadLetterQueue: "result-letters" } });
  const start = async (key: string): Promise<string> => {
    const deliveryId = await sendAndLease(c, "results", { body: key, key });
    jobs[key] = String(expectOk(await c.outcome("results", key)).job);
    return deliveryId;
  };
  expectOk(await acceptWith(c, await start("done"), { pages: 3, title: "grüße 🪨" }));
  expectOk(await failWith(c, "reject", await start("failed"), "no such page"));
  expectOk(await c.reject([await start("dead")], "unreadable"));
  expectOk(await c.accept([await start("gone")]));
  expectXa(await c.prepare("1.09.", withValues([await start("committed")], [9])), "XA_OK");
  expectXa(await c.commit("1.09."), "XA_OK");
  expectXa(await c.prepare("1.0a.", withValues([await start("prepared")], [10])), "XA_OK");
  deliveries.pending = await start("pending");
  expectOk(await acceptWith(c, await start("sent again"), "first"));
  await send(c, "results", { body: "second", key: "sent again" });
};

/** Messages with keys in each state, and the answers that idempotency keys remember. */
import { hash } from "node:crypto";
import { expectOk, expectXa } from "../../support/steps/moves.ts";
import { timersOn } from "../../support/steps/timers.ts";
import { declare, HOUR, send, sendAndLease, type Work } from "../stage.ts";

export const keys: Work = async ({ c, deliveries }) => {
  await declare(c, { "keyed-letters": {}, keyed: { deadLetterQueue: "keyed-letters" } });
  const start = (key: string) => sendAndLease(c, "keyed", { body: key, key });
  expectOk(await c.reject([await start("redriven")]));
  expectOk(await c.reject([await start("dead")], "no such page"));
  expectOk(await c.release([await start("retrying")], { delaySeconds: HOUR }));
  deliveries.running = await start("running");
  await send(c, "keyed", { body: "behind", key: "running" });
  await send(c, "keyed", { body: "waiting", key: "page #7/ü 🪨" });
  expectOk(await c.redrive("keyed-letters", undefined, ["0"]));
  const messages = [
    { body: "prepared", key: "prepared" },
    { body: "grouped", key: "grouped", group: "g" },
  ];
  expectXa(await c.prepare("1.05.", { enqueue: [{ queue: "keyed", messages }] }), "XA_OK");
};

const once = (key: string): Record<string, string> => ({ "idempotency-key": key });

/** Afterwards, each call would have something to remove again. */
export const rememberedAnswers: Work = async ({ c }) => {
  await declare(c, { repeated: {} });
  const timers = timersOn(c, "repeated");
  expectOk(await timers.set("t", { inSeconds: HOUR }));
  expectOk(await timers.cancel("t", once("cancel")));
  await send(c, "repeated", { body: "removed", key: "k" }, "purged", "purged");
  expectOk(await c.removeKey("repeated", "k", once("remove")));
  expectOk(await c.call("POST", "/queues/repeated/purge", { body: {}, headers: once("purge") }));
  expectOk(await timers.set("t", { inSeconds: HOUR }));
  await send(c, "repeated", { body: "later", key: "k" });
};

/** An answer that fills two records takes 400 KB, so only the SQLite file gets it. */
export const largeAnswer: Work = async ({ c, kind }) => {
  if (kind !== "SQLite file") return;
  await declare(c, { bulk: {} });
  const messages = Array.from({ length: 6_200 }, (_, i) => ({
    body: "",
    messageId: hash("sha512", String(i), "base64url"),
  }));
  const body = { messages, inSteps: true };
  expectOk(await c.call("POST", "/queues/bulk/messages", { body, headers: once("bulk") }), 201);
  while (expectOk(await c.purge("bulk")).more);
};

/** A deletion has remembered which queue it meant, and a new queue has taken that name. */
export const rememberedDeletion: Work = async ({ c }) => {
  await declare(c, { replaced: {} });
  expectOk(await c.call("DELETE", "/queues/replaced", { headers: { "idempotency-key": "deletion" } }), 204);
  await declare(c, { replaced: {} });
  await send(c, "replaced", "of the new queue");
};

/** A key has more retrying jobs than its record has pointers, so the first ones have records of their own. */
export const displacedJobs: Work = async ({ c }) => {
  await declare(c, { displaced: {} });
  for (const group of "abcdef") {
    const delivery = await sendAndLease(c, "displaced", { body: group, key: "k", group });
    expectOk(await c.release([delivery], { delaySeconds: HOUR }));
  }
};

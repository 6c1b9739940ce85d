/** Messages in each state, branches and commands. */
import { deferred } from "../../support/http/client.ts";
import { begin, endAndPrepare, expectOk, expectXa } from "../../support/steps/moves.ts";
import { declare, HOUR, lease, send, sendAndLease, type Work } from "../stage.ts";

export const bodies: Work = async ({ c }) => {
  await declare(c, { bodies: {} });
  const withAllFields = {
    body: "grüße 🪨",
    messageId: "m-1",
    deduplicationId: "once",
    contentType: "text/plain",
    correlationId: "c",
    replyTo: "r",
    headers: { text: "a", number: 1.5, flag: true },
    priority: 4,
    ttlSeconds: 86_400,
  };
  await send(c, "bodies", withAllFields, { body: "AP8=", bodyEncoding: "base64" }, "x".repeat(500_000));
};

/** A queue with room for one more message, its dead letter, a stuck message, and a binding. */
export const limits: Work = async ({ c }) => {
  const limited = { leaseSeconds: 60, maxDeliveries: 3, deadLetterQueue: "letters", maxMessages: 2 };
  await declare(c, { letters: {}, limited, exhausted: { maxDeliveries: 1 }, routed: {} });
  await send(c, "limited", "rejected", "stays");
  expectOk(await c.reject([await lease(c, "limited", "rejected")], "no such item"));
  expectOk(await c.release([await sendAndLease(c, "exhausted", { body: "stuck" })]));
  expectOk(await c.declareExchange("events", { type: "topic" }), 201);
  expectOk(await c.bind("events", { queue: "routed", bindingKey: "order.*" }), 201);
};

export const groups: Work = async ({ c, deliveries }) => {
  await declare(c, { groups: {} });
  await send(c, "groups", ...["a1", "a2", "a3", "b1", "b2"].map((body) => ({ body, group: body.charAt(0) })));
  deliveries.a1 = await lease(c, "groups", "a1");
};

export const delays: Work = async ({ c }) => {
  await declare(c, { delays: {} });
  expectOk(await c.release([await sendAndLease(c, "delays", { body: "released" })], { delaySeconds: HOUR }));
  const [soon, late] = [
    { body: "in an hour", delaySeconds: HOUR },
    { body: "in a week", delaySeconds: 7 * 24 * HOUR },
  ];
  await send(c, "delays", "now", soon, late);
};

export const failures: Work = async ({ c }) => {
  await declare(c, { failing: {} });
  await send(c, "failing", "released", "rolled back");
  const [released, rolledBack] = [await lease(c, "failing", "released"), await lease(c, "failing", "rolled back")];
  expectOk(await c.release([released], { delaySeconds: HOUR, reason: "the bank is down" }));
  expectXa(await c.prepare("1.04.", { accept: [rolledBack] }), "XA_OK");
  expectXa(await c.rollback("1.04.", { delaySeconds: HOUR, reason: "deadlock" }), "XA_OK");
};

/** One branch is made step by step, and one in a single call. */
export const preparedBranches: Work = async ({ c }) => {
  await declare(c, { from: {}, to: {} });
  await send(c, "from", "stepwise", "one call");
  const session = await c.attached("manager", HOUR);
  const branch = await begin(session, "1.01.");
  expectOk(await branch.accept([await lease(branch, "from", "stepwise")]));
  await send(branch, "to", "stepwise");
  await endAndPrepare(session, "1.01.");
  const enqueue = [{ queue: "to", messages: [{ body: "one call" }] }];
  expectXa(await c.prepare("1.02.", { accept: [await lease(c, "from", "one call")], enqueue }), "XA_OK");
};

export const pendingCommands: Work = async ({ c }) => {
  await declare(c, { commands: {}, transient: {} });
  const { later } = await c.attached("sender", HOUR);
  for (const body of ["first", "second"]) deferred(await later.enqueue("commands", [{ body }]));
  expectOk(await c.enqueue("transient", [{ body: "not stored yet", deliveryMode: "transient" }]), 202);
};

/** Messages that wait: for a retry, in the delay index, or for the dispatcher of a subscription. */

import {
  acquire,
  call,
  deleteQueue,
  endDelays,
  enqueue,
  fail,
  job,
  keyed,
  prepare,
  purge,
  rollback,
  wait,
} from "../acts.ts";
import { type Act, faults, orders, type Scenario } from "../scenario.ts";
import { dead, having, leased, messages, queue } from "../scenes.ts";
import { X } from "../state.ts";
import { byMessage, movedLater } from "../tolerances.ts";
import { atFormat } from "./packs.ts";

/** Outlasts a freeze. A search is no snapshot: it may have passed a message whose delay ends while it runs. */
const DELAY_SECONDS = 1_500;

/** Each has a group, and so a batch of its own. A producer indexes 32 batches, a consumer 16. */
const reminders = (count: number): Act =>
  enqueue(
    "q",
    messages(count, { delaySeconds: DELAY_SECONDS }, "d").map((message) => ({ ...message, group: message.body })),
  );
const follower = enqueue("q", messages(1, { group: "d01" }, "f"));
const unindexed = [queue("q"), reminders(16), follower];
const indexed = [unindexed, acquire("q"), having(/DELAYS/)];

const runFirst = endDelays("q", ["0"]);
const deleteFirst = purge("q", ["0"], "delayed");
const taken = [queue("q", [2]), leased("q", 2)];
const retrying = [taken, fail, having(/^FAILURE#/)];
const lastDeliveries = [queue("q", [2], { ...dead, maxDeliveries: 2 }), leased("q", 2), wait(51)];
const held = [queue("q", [2], { ...dead, maxDeliveries: 1 }), leased("q"), prepare(X, (accept) => ({ accept }))];

const ofRetrying: readonly Scenario[] = [
  faults("with a reason", taken, fail),
  faults("with a reason, of a last delivery", held, rollback(X, { reason: "the bank is down" }), {
    tolerates: [movedLater],
  }),
  faults("of a message that must be alone", lastDeliveries, acquire("q", 2), { tolerates: [byMessage] }),
  orders("acquire / acquire, of messages that must be alone", lastDeliveries, [acquire("q", 2), acquire("q", 2)]),
  faults("of two retries", retrying, endDelays("q", ["0", "1"])),
  faults("of indexed delays", indexed, endDelays("q", ["0", "1"]), { tolerates: [byMessage] }),
  faults("of an indexed delay", indexed, deleteFirst),
  faults("of an indexed delay, which it marks", [atFormat, indexed], runFirst, { checksFormat: true }),
  orders("end of a delay / the same again", retrying, [runFirst, runFirst]),
  orders("end of a delay / its purge", retrying, [runFirst, deleteFirst]),
  orders("end of a delay / acquire, that builds the delay index", unindexed, [runFirst, acquire("q")]),
  orders("purge of a delay / acquire, that builds the delay index", unindexed, [deleteFirst, acquire("q")]),
  orders("end of an indexed delay / acquire", indexed, [runFirst, acquire("q")]),
];

const push = { target: { url: "http://127.0.0.1/", secret: "secret" } };
const subscribe = call("PATCH /queues/{queue}", (c) => c.call("PATCH", "/queues/q", { body: { push } }));
/** After the wait, its dispatcher counts as asleep. */
const subscribed = [queue("q", [1]), subscribe, having(/^PUSH#/), wait(31)];

export const ofWaiting: readonly Scenario[] = [
  ...ofRetrying,
  faults("that extends the delay index", queue("q"), keyed(reminders(32))),
  faults("that builds the delay index", unindexed, acquire("q")),
  faults("behind indexed delays", [indexed, enqueue("q")], acquire("q", 2), { tolerates: [byMessage] }),
  faults("whose indexed delays have ended", [indexed, wait(DELAY_SECONDS + 10)], acquire("q"), {
    tolerates: [byMessage],
  }),
  orders("acquire / acquire, that build the delay index", unindexed, [acquire("q"), acquire("q")]),
  orders("acquire / enqueue and acquire, while the delay index is built", unindexed, [
    acquire("q"),
    [enqueue("q"), acquire("q")],
  ]),
  orders(
    "acquire / end of the indexed delays, and an acquire",
    [indexed, wait(DELAY_SECONDS - 10)],
    [acquire("q"), [wait(11), acquire("q")]],
  ),
  faults("its subscription", queue("q", [1]), subscribe),
  faults("that wakes a dispatcher", subscribed, keyed(enqueue("q"))),
  faults("with a sleeping dispatcher", subscribed, job("schedule/wake")),
  faults("with a subscription", subscribed, deleteQueue("q")),
  orders("enqueue / enqueue, that wake a dispatcher", subscribed, [enqueue("q"), enqueue("q", "m02")]),
];

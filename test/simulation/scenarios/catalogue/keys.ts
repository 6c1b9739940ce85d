/** Messages with a key: what absorbs a send, and when that is decided. */

import { accept, acquire, call, commit, enqueue, fail, keyed, onePhase, prepare, redrive, reject } from "../acts.ts";
import { type Act, delays, faults, orders, type Scenario } from "../scenario.ts";
import { dead, having, large, leased, messages, queue } from "../scenes.ts";
import { X, Y } from "../state.ts";
import { overtaken, unlessItHadRead } from "../tolerances.ts";
import { replaced } from "./fences.ts";

const k = { key: "k" };
const send = (letter: string, fields?: typeof large): Act => enqueue("q", messages(1, { ...k, ...fields }, letter));
const work = (letter: string, fields?: typeof large) => () => ({
  enqueue: [{ queue: "q", messages: messages(1, { ...k, ...fields }, letter) }],
});
const find = call("GET /queues/{queue}/keys", (c) => c.findKey("q", "k"));
const remove = call("DELETE /queues/{queue}/keys", (c, { headers }) => c.removeKey("q", "k", headers));

const waiting = [queue("q", [1], dead, k), having(/^KEY#/)];
const running = [waiting, leased("q")];
const prepared = prepare(X, work("x", large));
const manyKeys = messages(50).map((message) => ({ ...message, key: message.body }));
const either = { tolerates: [overtaken] };

export const ofKeys: readonly Scenario[] = [
  faults("with a key", running, send("a", large)),
  faults("with a key that waits", waiting, keyed(send("a", large))),
  faults("with more keys than one transaction takes", queue("q"), keyed(enqueue("q", manyKeys)), { isLarge: true }),
  faults("with a key", [running, prepared], commit()),
  faults("with a key that waits", [waiting, prepared], commit()),
  faults("with a key, in one phase", running, onePhase(X, work("x"))),
  faults("with a key", running, reject),
  faults("with a key", [running, reject], redrive("d")),
  faults("that runs and waits", [running, send("a")], find),
  faults("that waits", [running, send("a", large)], remove),
  orders("enqueue / enqueue, with one key", running, [send("a"), send("b")]),
  orders("enqueue / acquire, with one key", waiting, [send("a"), acquire("q")]),
  orders("enqueue / reject, with one key", running, [send("a"), [reject, find]]),
  orders("enqueue / remove, with one key", waiting, [send("a"), remove]),
  orders("acquire / remove, with one key", waiting, [acquire("q"), remove]),
  orders("acquire / accept, with one key", [running, send("a")], [acquire("q"), accept]),
  orders("commit / acquire, with one key", [waiting, prepared], [commit(), acquire("q")]),
  orders("commit / reject, with one key", [running, prepared], [commit(), reject]),
  orders("commit / commit, with one key", [running, prepared, prepare(Y, work("y"))], [commit(), commit(Y)]),
  orders("commit / the same again, with a key", [running, prepared], [commit(), commit()]),
  orders(
    "commit / enqueue and acquire, with one key",
    [queue("q"), prepared],
    [commit(), [send("a"), acquire("q")]],
    either,
  ),
  delays("of a retry: its retry was already executed", [running, fail], remove, remove, {
    outdated: "attempt",
    expected: "200",
  }),
  delays("of a queue that was replaced", [queue("q", [1], {}, k), queue("r")], remove, replaced, {
    outdated: "incarnation",
    ifHeld: ["not-found", "200"],
    tolerates: [unlessItHadRead("QUEUE#q")],
  }),
];

/** One of each kind of call that a client repeats if it gets no answer. */
import { expect } from "vitest";
import type { Client } from "../../support/http/client.ts";
import type { Answer } from "../../support/http/http.ts";
import type { MessageInput } from "../../support/http/shapes.ts";
import { newXid, unique } from "../../support/names.ts";
import { begin, bodiesOf, countsOf, newQueue, newSession, take } from "../../support/steps/moves.ts";
import { timersOn } from "../../support/steps/timers.ts";

/** Makes a call at least once, and returns its last answer. */
export type Repeat = (name: string, call: () => Promise<Answer<unknown>>) => Promise<Answer<unknown>>;

export const WITH_EARLY_SEARCH = "accept in a group with an acquire";

/** Expects that each call has succeeded, and has taken effect once. */
export async function makeRepeatableCalls(client: Client, repeat: Repeat): Promise<void> {
  const step = async (...[name, call]: Parameters<Repeat>): Promise<void> =>
    expect((await repeat(name, call)).problem, name).toBeUndefined();
  const key = (name: string) => ({ "idempotency-key": `${queue}-${name.replaceAll(" ", "-")}` });
  const send = (name: string, ...messages: MessageInput[]) =>
    step(name, () => client.enqueue(queue, messages, key(name)));
  const enqueue = (body: string) => [{ queue, messages: [{ body }] }];

  const [queue, exchange] = [unique(), unique("exchange")];
  const inbox = await newQueue(client, []);
  for (const body of ["1", "2", "x".repeat(5_000), "4", "5"])
    await client.enqueue(inbox, [{ body, group: body.charAt(0) }]);
  await client.enqueue(inbox, [{ body: "without a group" }]);
  const ids = (await take(client, inbox, 6)).map(({ deliveryId }) => deliveryId);
  const [large, huge] = ["x".repeat(5_000), "y".repeat(500_000)];

  await step("declare", () => client.declare(queue));
  await send("send", { body: "small" });
  await send("send of a chunk", { body: large });
  await send("send of two chunks", { body: huge });
  await send("send with a key", { body: "keyed", key: "k" });
  await step("send with a deduplication id", () => client.enqueue(queue, [{ body: "once", deduplicationId: "d" }]));
  await step("declare an exchange", () => client.declareExchange(exchange, { type: "fanout" }));
  await step("bind", () => client.bind(exchange, { queue }));
  await step("publish", () => client.publish(exchange, [{ body: "published" }], {}, key("publish")));
  await step("accept", () => client.accept(ids.slice(0, 1)));
  await step("accept of a chunk", () => client.accept(ids.slice(2, 3)));
  const acceptAndAcquire = (accept: string[]) => () =>
    client.call("POST", `/queues/${inbox}/deliveries`, { body: { accept } });
  await step("accept with an acquire", acceptAndAcquire(ids.slice(5)));
  await step(WITH_EARLY_SEARCH, acceptAndAcquire(ids.slice(1, 2)));

  const [twoPhases, onePhase, shared, undone, stepwise] = [newXid(), newXid(), newXid(), newXid(), newXid()];
  await step("prepare", () => client.prepare(twoPhases, { accept: ids.slice(3, 4), enqueue: enqueue("prepared") }));
  await step("commit", () => client.commit(twoPhases));
  await step("commit in one phase", () =>
    client.commit(onePhase, { onePhase: true, accept: ids.slice(4, 5), enqueue: enqueue("one phase") }),
  );
  const joined = newXid();
  await client.prepare(joined, { enqueue: enqueue("joined") });
  await step("commit with an acquire", () =>
    client.call("POST", `/consumers/${inbox}/commit`, { body: { xid: joined } }),
  );
  const many = (body: object) => async (): Promise<Answer<unknown>> => {
    const answer = await client.call<Record<string, Pick<Answer<unknown>, "problem">[]>>("POST", "/dtx", { body });
    const problem = answer.problem ?? Object.values(answer.body).flat()[0]?.problem;
    return { ...answer, problem } as Answer<unknown>;
  };
  await step("prepare in a shared call", many({ prepare: [{ xid: shared, enqueue: enqueue("shared") }] }));
  await step("commit in a shared call", many({ commit: [{ xid: shared }] }));
  await client.prepare(undone, { enqueue: enqueue("undone") });
  await step("rollback", () => client.rollback(undone));

  const session = await newSession(client);
  const branch = await begin(session, stepwise);
  await step("send in a branch", () => branch.enqueue(queue, [{ body: "stepwise" }], key("branch")));
  await session.end(stepwise);
  await step("prepare of a started branch", () => session.prepare(stepwise));
  await step("commit of a started branch", () => session.commit(stepwise));

  const timers = timersOn(client, queue);
  await step("set a timer", () => timers.set("t", { inSeconds: 3_600 }, key("set")));
  await step("cancel a timer", () => timers.cancel("t", key("cancel")));

  const bodies = [
    "small",
    large,
    huge,
    "keyed",
    "once",
    "published",
    "prepared",
    "one phase",
    "joined",
    "shared",
    "stepwise",
  ];
  expect(await bodiesOf(client, queue)).toEqual(bodies);
  expect(await countsOf(client, inbox)).toEqual({ available: 0, leased: 0, held: 0 });
  expect(await client.recover()).toEqual([]);
}

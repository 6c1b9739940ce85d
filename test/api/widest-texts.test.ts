// tags: nightly-on-postgres-store nightly-on-dynamodb
/** Each key and id may have 255 code points, whatever their width, beside names of the greatest length. */
import { describe, expect, it } from "vitest";
import { checkMessage } from "../../client/src/outbox/check.ts";
import { useApi } from "../support/api.ts";
import type { Answer } from "../support/http/http.ts";
import { newXid, unique } from "../support/names.ts";
import { acceptAll, expectOk, expectRefused, take } from "../support/steps/moves.ts";
import { idsOf } from "../support/steps/outcomes.ts";

const c = useApi().client;

const longName = (): string => unique().padEnd(127, "n");

const FIELDS = ["key", "group", "deduplicationId", "messageId", "correlationId", "replyTo", "contentType"] as const;

const withQueues = async () => {
  const [queue, dead] = [longName(), longName()];
  expectOk(await c.declare(dead), 201);
  expectOk(await c.declare(queue, { deadLetterQueue: dead }), 201);
  return { queue, dead };
};

const withExchange = async (type: string) => {
  const exchange = longName();
  expectOk(await c.declareExchange(exchange, { type }), 201);
  return { exchange, ...(await withQueues()) };
};

const expectTooLong = (answer: Answer<unknown>, path: string): void => {
  expectRefused(answer, "invalid-argument");
  expect(answer.problem?.errors).toMatchObject([{ path }]);
};

describe.each([
  ["four bytes", "\u{10ffff}"],
  ["six bytes in JSON", "\u0001"],
])("with characters of %s", (_, character) => {
  const [widest, tooLong] = [character.repeat(255), character.repeat(256)];

  it.each(FIELDS)("a message keeps its %s through a session, a branch, a dead letter and a redrive", async (field) => {
    const [{ queue, dead }, message] = [await withQueues(), { body: "b", [field]: widest }];
    const [session, xid] = [await c.attached(longName()), newXid()];
    expectOk(await c.prepare(xid, { enqueue: [{ queue, messages: [message] }] }));
    expectOk(await c.commit(xid));
    expectOk(await c.reject(idsOf(await take(session, queue)), character.repeat(1_024)));
    expect(expectOk(await c.redrive(dead)).redriven).toBe(1);
    const deliveries = await take(session, queue);
    expect(deliveries).toMatchObject([message]);
    await acceptAll(c, deliveries);
    expectOk(await session.enqueue(queue, [message]), 201);

    const wrong = { body: "b", [field]: tooLong };
    expectTooLong(await c.enqueue(queue, [wrong]), `messages[0].${field}`);
    checkMessage({ target: { queue }, message });
    expect(() => checkMessage({ target: { queue }, message: wrong })).toThrow(`${field} must be`);
  });

  it("a key is found and removed", async () => {
    const { queue } = await withQueues();
    expectOk(await c.enqueue(queue, [{ body: "b", key: widest }]), 201);
    expect(expectOk(await c.findKey(queue, widest)).messages).toMatchObject([{ key: widest }]);
    expectTooLong(await c.removeKey(queue, tooLong), "query.key");
    expect(expectOk(await c.removeKey(queue, widest))).toEqual({ removed: 1 });
  });

  it("a timer fires a message with a key", async () => {
    const { queue } = await withQueues();
    const timers = [{ queue, key: widest, inSeconds: 600, message: { body: "b", key: widest } }];
    expectOk(await c.commit(newXid(), { onePhase: true, timers } as object));
    const { body } = await c.call("GET", `/queues/${queue}/timers?prefix=${encodeURIComponent(widest)}`);
    expect(body).toMatchObject({ timers: [{ key: widest, message: { key: widest } }] });
  });

  it("a routing key is routed", async () => {
    const { exchange, queue } = await withExchange("topic");
    expectOk(await c.bind(exchange, { queue, bindingKey: "#" }), 201);
    expectOk(await c.publish(exchange, [{ body: "b" }], { routingKey: widest }), 201);
    expectTooLong(await c.publish(exchange, [{ body: "b" }], { routingKey: tooLong }), "routingKey");
    expect(await take(c, queue, 9)).toHaveLength(1);
    checkMessage({ target: { exchange, routingKey: widest }, message: { body: "b" } });
  });

  it("a binding key is routed, listed and unbound up to the bytes that fit beside its names", async () => {
    const { exchange, queue } = await withExchange("direct");
    const keys = ["\0", character.repeat(Math.min(255, 888 / Buffer.byteLength(character))), "\u{10ffff}".repeat(222)];
    for (const bindingKey of new Set(keys)) expectOk(await c.bind(exchange, { queue, bindingKey }), 201);
    const listed: string[] = [];
    let cursor: string | undefined;
    do {
      const page = expectOk(await c.listBindings(exchange, { limit: 1, cursor }));
      listed.push(...page.bindings.map(({ bindingKey }) => bindingKey));
      cursor = page.cursor;
    } while (cursor !== undefined);
    expect(listed).toEqual([...new Set(keys)]);
    for (const bindingKey of listed) {
      expectOk(await c.publish(exchange, [{ body: "b" }], { routingKey: bindingKey, mandatory: true }), 201);
      expectOk(await c.unbind(exchange, { queue, bindingKey }), 204);
    }
  });
});

it.each([
  ["queue", "e", "q".repeat(127)],
  ["exchange", "e".repeat(127), "q"],
])("a binding key that doesn't fit beside a long %s name is refused, and binds nothing", async (_, exchange, queue) => {
  await c.declare(queue);
  await c.declareExchange(exchange, { type: "direct" });
  for (const bindingKey of [`${"😀".repeat(222)}x`, "😀".repeat(255)]) {
    const answer = await c.bind(exchange, { queue, bindingKey });
    expectTooLong(answer, "bindingKey");
    expect(answer.problem?.detail).toContain("888 bytes");
    expectRefused(await c.unbind(exchange, { queue, bindingKey }), "not-found");
  }
  expect(expectOk(await c.listBindings(exchange)).bindings).toEqual([]);
});

it("a cursor that is too wide for a binding is refused", async () => {
  const { exchange, queue } = await withExchange("direct");
  const cursor = Buffer.from(`BINDING#${"😀".repeat(255)}#${queue}`).toString("base64url");
  expectTooLong(await c.listBindings(exchange, { cursor }), "query.cursor");
});

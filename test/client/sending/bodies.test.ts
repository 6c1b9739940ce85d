import { runInNewContext } from "node:vm";
import { describe, expect, it } from "vitest";
import * as z from "zod";
import { Cairn, type Queue, Reject } from "../../../client/src/index.ts";
import { decodeBody, encodeMessage } from "../../../client/src/sending/encoding.ts";
import { useService } from "../../support/service.ts";
import { createdQueue } from "../support/queues.ts";

const service = useService();
const connect = () => new Cairn({ url: service.baseUrl });
const first = async (queue: Queue, options = {}) => {
  for await (const delivery of queue.deliveries(options)) return delivery;
};

describe("a body", () => {
  const bytes = new Uint8Array([1, 2]);

  it.each([
    ["hello", "text/plain", "hello"],
    ["hello", "application/ld+json", "hello"],
    [{ a: 1 }, undefined, { a: 1 }],
    [{ a: 1 }, "Application/JSON; charset=utf-8", { a: 1 }],
    ["{}\n{}", "application/jsonl", "{}\n{}"],
    [bytes.buffer, undefined, bytes],
    [new Blob([bytes]), undefined, bytes],
    [new DataView(new Uint8Array([0, 1, 2]).buffer, 1), undefined, bytes],
    [runInNewContext("new Uint8Array([1, 2])"), undefined, bytes],
  ])("arrives as it was sent: %o as %s", async (body, contentType, expected) => {
    const queue = await createdQueue(service);
    await queue.send(body, { contentType } as object);

    expect((await first(queue))?.body).toEqual(expected);
  });

  it("may begin with a byte order mark", () => {
    expect(decodeBody({ body: "\uFEFF[1]", contentType: "application/json" })).toEqual([1]);
  });

  it.each([
    new Map(),
    { tags: new Set() },
    Promise.resolve(),
    { file: new Blob([]) },
    { price: Number.NaN },
    [1].values(),
  ])("is refused if JSON would lose a part of it: %o", (body) =>
    expect(() => encodeMessage(body, {})).toThrow(/JSON would lose/),
  );

  it("is checked in the form that its consumer gets", async () => {
    const [cairn, { name }, due] = [connect(), await createdQueue(service), new Date()];
    const strict = cairn.queue(name, { schema: z.object({ due: z.date() }) });
    await expect(strict.send({ due })).rejects.toThrow("in JSON a date is a string");
    await expect(cairn.transaction((tx) => tx.send(strict, { due }))).rejects.toThrow("in JSON a date is a string");
    const converting = cairn.queue(name, { schema: z.object({ due: z.coerce.date() }) });
    await converting.send({ due });

    expect((await first(converting))?.body).toEqual({ due });
  });

  it("with the guide's schema for dates is a date in each handler, and null is none", async () => {
    const [cairn, dead, due] = [connect(), await createdQueue(service), new Date()];
    const untyped = await createdQueue(service, { deadLetterQueue: dead.name, maxDeliveries: 1 });
    const schema = z.object({ due: z.iso.datetime().pipe(z.coerce.date()) });
    const queue = cairn.queue(untyped.name, { schema });
    for (const wrong of [null, 0, new Date(Number.NaN)]) {
      await expect(queue.send({ due: wrong as Date })).rejects.toThrow(
        /does not fit its schema: due|invalid Date in body.due/,
      );
    }
    await untyped.send({ due: null });
    await queue.send({ due });
    await cairn.transaction((tx) => tx.send(queue, { due }));
    await queue.schedule("k", { due }, { inSeconds: 3_600 });

    const dates: Date[] = [];
    const consumer = queue.consume(({ body }) => void dates.push(body.due), { waitSeconds: 1, onError() {} });
    await expect.poll(() => dates).toEqual([due, due]);
    await consumer.stop();
    expect((await queue.timer("k"))?.message.body).toEqual({ due: due.toISOString() });
    expect((await first(dead))?.body).toEqual({ due: null });
  });
});

describe("a message that can't be read", () => {
  it("stays in a queue without a dead-letter queue, and is reported", async () => {
    const queue = await createdQueue(service, { maxDeliveries: 1, deadLetterQueue: null });
    const body = { messages: [{ body: "{", contentType: "application/json", messageId: "m1" }] };
    await connect().connection.call("POST", `/queues/${queue.name}/messages`, { body });
    const reported = Promise.withResolvers();
    const consumer = queue.consume(() => {}, { waitSeconds: 0, onError: reported.resolve });
    expect(String(await reported.promise)).toMatch(
      new RegExp(`message m1 of queue ${queue.name} .* stays in the queue`),
    );
    await consumer.stop();

    expect(await Array.fromAsync(queue.jobs({ state: "retrying" }))).toMatchObject([{ attempts: 1 }]);
  });

  it("goes to the dead-letter queue, and doesn't end a loop", async () => {
    const failed = await createdQueue(service);
    const queue = await createdQueue(service, { deadLetterQueue: failed.name });
    const body = { messages: [{ body: '{"a":NaN}', contentType: "application/json" }] };
    await connect().connection.call("POST", `/queues/${queue.name}/messages`, { body });
    await queue.send("good");

    expect((await first(queue, { onError() {} }))?.body).toBe("good");
    expect((await service.client.browse(failed.name)).body).toMatchObject(body);
  });
});

describe.for([
  ["refuses", z.literal("mail"), "does not fit its schema"],
  ["throws for", z.string().refine((body) => body === "mail" || JSON.parse("{")), "SyntaxError"],
] as const)("a body that the schema %s", ([, schema, reason]) => {
  it("is a failed attempt, which the rest of its batch doesn't share, so a newer worker gets it", async () => {
    const queue = await createdQueue(service, { deadLetterQueue: (await createdQueue(service)).name });
    await queue.sendAll([{ body: "sms" }, { body: "mail" }]);
    const handled: unknown[] = [];
    const errors: string[] = [];
    const options = { waitSeconds: 0, retryDelaySeconds: 3_600, onError: (error: unknown) => errors.push(`${error}`) };
    const consumer = connect()
      .queue<string>(queue.name, { schema })
      .consumeBatch((messages) => handled.push(messages.map(({ body }) => body)), options);
    await expect.poll(() => handled).toEqual([["mail"]]);
    await consumer.stop();

    expect(errors).toEqual([expect.stringContaining(reason)]);
    expect(await Array.fromAsync(queue.jobs({ state: "retrying" }))).toMatchObject([
      { body: "sms", attempts: 1, error: expect.stringContaining(reason) },
    ]);
  });

  it("is a failed attempt in a loop, too", async () => {
    const queue = await createdQueue(service, { deadLetterQueue: (await createdQueue(service)).name });
    await queue.sendAll([{ body: "sms" }, { body: "mail" }]);
    const old = connect().queue<unknown>(queue.name, { schema });
    expect((await first(old, { onError() {} }))?.body).toBe("mail");
    expect(await queue.stats()).toMatchObject({ deadLettered: 0 });
    expect(await first(queue)).toMatchObject({ body: "sms" });
  });
});

it("a reason may be long, and have half a surrogate pair", async () => {
  const failed = await createdQueue(service);
  const queue = await createdQueue(service, { deadLetterQueue: failed.name });
  await queue.send(1);
  await using _ = queue.consume(() => Promise.reject(new Reject(`\ud83d${"😀".repeat(600)}`)), {
    waitSeconds: 0,
    onError() {},
  });

  expect((await first(failed))?.deadLetter?.note).toBe(`\ufffd${"😀".repeat(511)}\ufffd`);
});

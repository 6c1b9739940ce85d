// tags: nightly
/** `sendAll` with more messages than a plain call takes. */
import { randomBytes } from "node:crypto";
import { expect, it, onTestFinished, vi } from "vitest";
import { Cairn, type SomeSettings } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { down, intercept } from "../support/shop.ts";

async function start(settings: SomeSettings = {}) {
  const service = await startCairn();
  onTestFinished(() => service.stop());
  const queue = new Cairn({ url: service.url }).queue<number>("many");
  await queue.declare(settings);
  return queue;
}

const numberMessages = (length: number, options = (_: number): object => ({})) =>
  Array.from({ length }, (_, body) => ({ body, ...options(body) }));

it.each([
  ["no options", 501, () => ({})],
  ["alternating groups", 600, (i: number) => ({ group: `g${i % 7}` })],
  ["deduplication ids", 600, (i: number) => ({ deduplicationId: `d${i}`, group: null })],
])("sends messages with %s in their order, between the sends around them", async (_, count, options) => {
  const queue = await start();
  const [, sent] = await Promise.all([
    queue.send(-1),
    queue.sendAll(numberMessages(count, options)),
    queue.sendAll([{ body: count }]),
  ]);

  const listed = await Array.fromAsync(queue.messages());
  expect(listed.map(({ body }) => body)).toEqual(Array.from({ length: count + 2 }, (_, i) => i - 1));
  expect(sent).toEqual(
    listed.slice(1, -1).map(({ messageId, sequence }) => ({ messageId, sequence, duplicate: false })),
  );
});

it("sends once if the answer is lost, even if remembering it takes several records", async () => {
  const queue = await start();
  const messages = numberMessages(3_000, () => ({ messageId: randomBytes(180).toString("base64") }));
  const end = intercept(({ pass }) => {
    end();
    return pass().then(down);
  });

  expect(await queue.sendAll(messages)).toMatchObject(messages.map(({ body: _, ...id }) => id));
  expect(await queue.stats()).toMatchObject({ available: 3_000 });
});

it("resolves only when all are on the queue, even if the service's first call runs out of time", async () => {
  const queue = await start();
  const end = intercept(async ({ pass }) => {
    end();
    let nowMs = Date.now();
    const clock = vi.spyOn(Date, "now").mockImplementation(() => (nowMs += 1_000));
    const response = await pass().finally(() => clock.mockRestore());
    expect.soft(await response.clone().json()).toMatchObject({ completed: false });
    return response;
  });
  await queue.sendAll(numberMessages(600, (i) => ({ group: `g${i % 7}` })));

  expect(await queue.stats()).toMatchObject({ available: 600 });
});

it("sends as many as a transaction, whose sequences don't fit into the answer", async () => {
  const queue = await start();
  const sent = await queue.sendAll(numberMessages(50_000));

  expect(new Set(sent.map(({ messageId }) => messageId)).size).toBe(50_000);
  expect(await queue.stats()).toMatchObject({ available: 50_000 });
});

it("sends none if one is wrong, if they don't fit the queue, or if they are too many", async () => {
  const queue = await start({ maxMessages: 25_000 });
  const cases: [ReturnType<typeof numberMessages>, string][] = [
    [numberMessages(700, (i) => ({ priority: i === 650 ? 10 : 4 })), "messages[650].priority must be"],
    [numberMessages(25_001), "queue many is full"],
    [numberMessages(50_001), "at most 50000 messages"],
    [numberMessages(20_001, (i) => ({ group: `${i}` })), "may need 20000 records"],
    [numberMessages(7_000, () => ({ messageId: randomBytes(180).toString("base64") })), "too long for one answer"],
  ];
  for (const [messages, cause] of cases) await expect(queue.sendAll(messages)).rejects.toThrow(cause);

  expect(await queue.stats()).toMatchObject({ available: 0 });
});

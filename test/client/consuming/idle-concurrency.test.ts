import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startGuest } from "../../../local/guest/service.ts";
import { inMemory } from "../../../local/storage/memory.ts";

it("setConcurrency ends the long wait of an embedded consumer, which asks again for the new number", async () => {
  // With this clock, no wait expires.
  const nowMs = Date.now();
  const guest = await startGuest(() => inMemory(() => nowMs), { log: () => {} });
  onTestFinished(guest.stop);
  const cairn = new Cairn({ url: "http://embedded.invalid" });
  const calls: unknown[] = [];
  cairn.connection.inProcess = async (url, request) => {
    const [path, body] = [new URL(url).pathname, request.body ?? ""];
    if (path.endsWith("/deliveries")) calls.push(JSON.parse(body));
    const reply = await guest.call({ ...request, path, readBody: async () => Buffer.from(body) });
    return { ...reply, headers: { get: (name) => reply.headers[name] ?? null }, text: reply.body.toString() };
  };
  await cairn.queue("work").declare();
  const consumer = cairn.queue("work").consume(() => {}, { concurrency: 5 });
  onTestFinished(() => consumer.stop());
  await expect.poll(() => calls.length).toBe(1);

  consumer.setConcurrency(2);

  await expect.poll(() => calls.length).toBeGreaterThan(1);
  expect(calls).toMatchObject([5, 2].map((maxMessages) => ({ maxMessages, waitSeconds: 20 })));
});

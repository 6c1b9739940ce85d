import { expect, test } from "vitest";
import { messageKeyKey, settingsKey } from "../../../shared/records/keys.ts";
import { remove } from "../../../shared/records/write.ts";
import { useInProcessService } from "../../support/in-process.ts";
import { timersOn } from "../../support/steps/timers.ts";

const service = useInProcessService();
let rounds = 0;

type Other = Awaited<ReturnType<typeof service.process>>["client"];

/** One message with the key runs. `between` happens after a commit has read the key, and before it writes. */
const commitAround = async (between: (other: Other, queue: string, running: string) => Promise<unknown>) => {
  const [committer, { client }] = [await service.process("committer"), await service.process("other")];
  const [queue, xid] = [`keys-${++rounds}`, `1.0${rounds}.01`];
  await client.declare(`${queue}-dead`);
  await client.declare(queue, { deadLetterQueue: `${queue}-dead` });
  await send(client, queue);
  const running = await take(client, queue);
  await client.call("POST", `/dtx/${xid}/prepare`, { body: { enqueue: [{ queue, messages }] } });
  let hasHappened = false;
  committer.onCall = async (call, next) => {
    if (!hasHappened && call.operation.startsWith("Transact") && JSON.stringify(call.input).includes("KEY#")) {
      hasHappened = true;
      await between(client, queue, running);
    }
    return next();
  };
  await committer.client.call("POST", `/dtx/${xid}/commit`, { body: {} });
  expect(hasHappened).toBe(true);
  return Number((await client.stats(queue)).available);
};

const messages = [{ body: "sync", key: "k" }];

const send = (client: Other, queue: string) => client.call("POST", `/queues/${queue}/messages`, { body: { messages } });

const take = async (client: Other, queue: string) =>
  String((await client.acquire(queue, {})).body.deliveries[0]?.deliveryId);

test("a dead letter does not swallow a commit", async () => {
  const reject = (client: Other, _: string, running: string) =>
    client.call("POST", "/deliveries/reject", { body: { deliveryIds: [running] } });
  expect(await commitAround(reject)).toBe(1);
});

test("nor does the expiry of the key's record", async () => {
  const expire = async (_: Other, name: string) => {
    const generation = String((await service.store().read(settingsKey(name)))?.g);
    await service.store().commit([remove(messageKeyKey({ name, generation }, "k"))]);
  };
  expect(await commitAround(expire)).toBe(1);
});

test("a message that was sent during the commit takes its place", async () => {
  expect(await commitAround(send)).toBe(1);
});

test("a dead letter keeps the record of a key whose other message has a long delay", async () => {
  const { client } = await service.process("one");
  await client.declare("long-dead");
  await client.declare("long", { deadLetterQueue: "long-dead" });
  await send(client, "long");
  const running = await take(client, "long");
  await client.enqueue("long", [{ body: "sync", key: "k", delaySeconds: 365 * 86_400 }]);
  await client.reject([running]);
  const generation = String((await service.store().read(settingsKey("long")))?.g);
  const record = await service.store().read(messageKeyKey({ name: "long", generation }, "k"));
  expect(Number(record?.ttl) - service.now() / 1000).toBeGreaterThan(394 * 86_400);
});

test("timers fire more keyed messages than one transaction takes, and one for each key", async () => {
  const one = await service.process("one");
  await one.client.declare("timed");
  for (let i = 0; i < 40; i++) {
    const message = { body: "sync", key: String(i % 35) };
    await timersOn(one.client, "timed").set(`t${i}`, { inSeconds: 60, message });
  }
  service.wait(61_000);
  await one.runSchedule();
  expect((await timersOn(one.client, "timed").list()).body.timers).toEqual([]);
  expect(await one.client.stats("timed")).toMatchObject({ available: "35" });
});

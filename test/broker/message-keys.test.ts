import { expect, test } from "vitest";
import { messageKeyKey, settingsKey } from "../../shared/records/keys.ts";
import { remove } from "../../shared/records/write.ts";
import { useInProcessService } from "../support/in-process.ts";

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

// tags: slow
/** Repeated `kill -9` of a local service under load. `KILLS` sets how often; the default is 3. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, it } from "vitest";
import { type Client, client } from "../../support/http/client.ts";
import { startService } from "../../support/servers/service.ts";
import { expectOk } from "../../support/steps/moves.ts";

const kills = Number(process.env.KILLS || 3);
const senders = 8;

let dataDir = "";
beforeAll(async () => {
  dataDir = await mkdtemp(join(tmpdir(), "cairn-kill-"));
});
afterAll(() => rm(dataDir, { recursive: true, force: true }));

const start = () => startService({ dataDir, env: { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined } });

const refused: string[] = [];

/** Publishes to two queues until the service is killed, and records which messages were sent and acknowledged. */
const publish = async (c: Client, sender: string, sent: Set<string>, acknowledged: Set<string>): Promise<void> => {
  try {
    for (let i = 0; ; i += 1) {
      const body = `${sender}-${i}`;
      sent.add(body);
      const { status, problem } = await c.publish("amq.fanout", [{ body }]);
      if (problem !== undefined) refused.push(`${status} ${problem.detail}`);
      else acknowledged.add(body);
    }
  } catch {
    // The connection broke, so the last message may or may not have arrived.
  }
};

const drain = async (c: Client, queue: string): Promise<readonly string[]> => {
  const bodies: string[] = [];
  for (;;) {
    const { deliveries } = expectOk(await c.acquire(queue, { maxMessages: 500, settle: "none" }));
    if (deliveries.length === 0) return bodies;
    bodies.push(...deliveries.map(({ body }) => body));
  }
};

it(
  "loses no acknowledged message, doubles none, and leaves no half of a publish",
  async () => {
    const sent = new Set<string>();
    const acknowledged = new Set<string>();
    for (let round = 0; round < kills; round += 1) {
      const service = await start();
      const c = client(service.baseUrl);
      for (const queue of ["left", "right"]) {
        await c.declare(queue);
        await c.bind("amq.fanout", { queue });
      }
      const sending = Array.from({ length: senders }, (_, i) => publish(c, `${round}-${i}`, sent, acknowledged));
      // The first answers take longer on a busy machine.
      await expect.poll(() => acknowledged.size).toBeGreaterThan((round + 1) * senders);
      await sleep(Math.random() * 400);
      await service.kill9();
      await Promise.all(sending);
    }
    const service = await start();
    const c = client(service.baseUrl);
    const [left, right] = [await drain(c, "left"), await drain(c, "right")];
    await service.stop();
    console.log(`${kills} kills, ${acknowledged.size} acknowledged messages, ${left.length} found`);
    expect(refused).toEqual([]);
    expect(acknowledged.size).toBeGreaterThan(kills * senders);
    expect(new Set(left).size).toBe(left.length);
    expect(left.toSorted()).toEqual(right.toSorted());
    expect([...acknowledged].filter((body) => !left.includes(body))).toEqual([]);
    expect(left.filter((body) => !sent.has(body))).toEqual([]);
  },
  240_000 + kills * 10_000,
);

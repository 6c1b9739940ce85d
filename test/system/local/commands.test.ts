// tags: slow
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { client } from "../../support/http/client.ts";
import { numbered } from "../../support/names.ts";
import { type Service, startService } from "../../support/servers/service.ts";
import { drain, expectOk, newQueue, newSession } from "../../support/steps/moves.ts";

let dataDir = "";
let service: Service | undefined;
const c = client(() => service?.baseUrl ?? "");

beforeAll(async () => {
  dataDir = await mkdtemp(join(tmpdir(), "cairn-commands-"));
  service = await startService({ dataDir });
});
afterAll(async () => {
  await service?.stop();
  await rm(dataDir, { recursive: true, force: true, maxRetries: 5 });
});

/** Sends transient messages, one a call. */
const handOn = async (queue: string, bodies: readonly string[]): Promise<void> => {
  const session = await newSession(c);
  for (const body of bodies) expectOk(await session.enqueue(queue, [{ body, deliveryMode: "transient" }]), 202);
};

describe("the service on this machine", () => {
  test("delivers the messages of its command queue quickly and in order", async () => {
    const queue = await newQueue(c);
    await handOn(queue, numbered(20));
    await expect.poll(async () => (await c.stats(queue)).available).toBe("20");
    expect((await drain(c, queue)).map(({ body }) => body)).toEqual(numbered(20));
  });

  test("delivers every acknowledged message after kill -9, once and in order", async () => {
    const queue = await newQueue(c);
    await handOn(queue, numbered(20));
    await service?.kill9();
    service = await startService({ dataDir });
    await expect.poll(async () => (await c.stats(queue)).available).toBe("20");
    expect((await drain(c, queue)).map(({ body }) => body)).toEqual(numbered(20));
  });
});

import { describe, expect, it } from "vitest";
import { createBatch, messageStats } from "../../../shared/broker/messages/batches/batches.ts";
import { type Lease, leaseMessages } from "../../../shared/domain/message-batch.ts";
import { defaultSettings } from "../../../shared/domain/queue.ts";
import { deliveryResponse } from "../../../shared/edge/http/responses/messages.ts";
import { batchItem } from "../../../shared/records/batch.ts";
import { batchKey } from "../../../shared/records/keys.ts";
import { declared, messageOf, put } from "../../support/steps/messages.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable();

describe("a new run", () => {
  it("keeps bodies inline as long as its record stays within one write unit, leased too", async () => {
    const call = table.call();
    const queue = await declared(call);
    const under: Lease = { token: "t".repeat(12), expiresAtMs: call.now(), session: { name: "billing", epoch: 7 } };
    const inline: number[] = [];
    for (let size = 300; size <= 1024; size += 25) {
      const run = await put(call, queue, ["x".repeat(size)]);
      if (run.payload.kind === "chunks") continue;
      inline.push(size);
      const before = call.store.receipt.wru;
      await call.store.commit([
        { kind: "put", key: batchKey(run.key), item: batchItem(leaseMessages(run, [0], under)), require: [] },
      ]);
      expect(call.store.receipt.wru - before).toBe(1);
    }
    expect(inline).toContain(700);
    expect(inline).not.toContain(1000);
  });

  it("gives each message the shorter of its own and its queue's time to live, from now on", () => {
    const settings = { ...defaultSettings, messageTtlSeconds: 60, retentionSeconds: 90 };
    const messages = [messageOf("a"), messageOf("b", { ttlSeconds: 5 }), messageOf("c", { ttlSeconds: 500 })];
    const queue = { name: "q", generation: "g", settings };
    const payload = { kind: "inline", bytes: new Uint8Array() } as const;
    const key = { name: "q", generation: "g", partition: 0, position: 0 };
    const run = createBatch(queue, key, messageStats(settings, messages), "base", payload, 1_000_000);
    expect(run.expiries).toEqual([1_060_000, 1_005_000, 1_060_000]);
    expect(run.states).toEqual(messages.map(() => ({ state: "available", deliveries: 0, visibleAtMs: 0 })));
    expect(run.dropAtMs).toBe(1_090_000);
    const endless = { ...queue, settings: defaultSettings };
    const kept = createBatch(endless, key, messageStats(defaultSettings, messages), "base", payload, 1_000_000);
    expect(kept.expiries).toEqual([0, 1_005_000, 1_500_000]);
    expect(kept.dropAtMs).toBe(0);
  });

  it.each([
    messageOf('"\u0001\n'.repeat(50)),
    messageOf(""),
    messageOf("x".repeat(1000), { bodyEncoding: "base64", headers: { k: "v".repeat(300) } }),
    messageOf("x", {
      delaySeconds: 315_360_000,
      ttlSeconds: 315_360_000,
      deadLetter: { queue: "q", reason: "rejected", deliveryCount: 1000, deadLetteredAtMs: 1_800_000_000_000 },
    }),
  ])("knows how much an answer adds to its body at most: %#", (message) => {
    const { overheadBytes, sizes } = messageStats(defaultSettings, [message]);
    const delivery = deliveryResponse({
      batch: { name: "q".repeat(127), generation: "g".repeat(8), partition: 4159, position: 1e15 - 1 },
      index: 99,
      sequence: "6499999999999999999",
      message,
      messageIdBase: "m".repeat(12),
      enqueuedAtMs: 1_800_000_000_000,
      deliveries: 1e9,
      stuckCause: "no-dead-letter-queue",
      declared: { maxDeliveries: 1000, handlerTimeoutSeconds: 900 },
      lease: { token: "t".repeat(11), expiresAtMs: 1_800_000_000_000 },
    });
    expect(Buffer.byteLength(JSON.stringify(delivery))).toBeLessThanOrEqual((sizes[0] ?? 0) + overheadBytes);
  });
});

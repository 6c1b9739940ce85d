/** What a call may leave out: a repeated read of the same bodies, and a wake-up for which no one waits. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { CHUNK_CACHE_BYTES, ChunkCache } from "../../../shared/broker/base/chunk-cache.ts";
import { commitBranch, rollbackBranch } from "../../../shared/broker/dtx/verbs.ts";
import { hintsOf } from "../../../shared/broker/messages/backlog/hints.ts";
import { buildBatch } from "../../../shared/broker/messages/batches/batches.ts";
import { loadLeasedMessages } from "../../../shared/broker/messages/batches/payloads.ts";
import { acquire } from "../../../shared/broker/queues/receive/acquire.ts";
import type { Message } from "../../../shared/domain/message.ts";
import { createService } from "../../../shared/runtime/service.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";
import { ProcessWakeUps } from "../../../shared/transport/wake-ups.ts";
import { accepted, answered, attachedSession, prepared, started } from "../../support/steps/branches.ts";
import { declared, messageOf, put, take } from "../../support/steps/messages.ts";

async function openCall() {
  const parts = onSqlite(":memory:");
  onTestFinished(parts.close);
  const wakeUps = new ProcessWakeUps();
  const service = createService({ ...parts, wakeUps, history: "all", cachesBodies: true });
  onTestFinished(service.storeHistory);
  const call = service.openCall(() => 30_000);
  return { ...call, wakeUps };
}

const textOf = (message: Message | undefined): string => String(Buffer.from(message?.body ?? [])).trimEnd();

describe("the cache of bodies", () => {
  it.each([
    [1_000, 1],
    [300_000, 3],
  ])("lets three leases of bodies with %i bytes read %i chunks", async (bytes, chunks) => {
    const call = await openCall();
    const queue = await declared(call);
    const texts = ["a", "b", "c"];
    const bodies = texts.map((text) => text.padEnd(bytes));
    await put(call, queue, bodies);
    const read = vi.spyOn(call.store, "read");
    const request = { queue: queue.name, maxMessages: 1, waitSeconds: 0, session: undefined, xid: undefined };
    for (const text of texts) {
      const [delivered] = answered(await acquire(call, { ...request, settle: "explicit" }));
      expect(textOf(delivered?.message)).toBe(text);
    }
    expect(read.mock.calls.filter(([{ pk }]) => pk.startsWith("PAYLOAD"))).toHaveLength(chunks);
  });

  it("tells two batches apart that have had the same position, as after a restore", async () => {
    const call = await openCall();
    const queue = await declared(call);
    for (const text of ["lost", "new"]) {
      const batch = await buildBatch(call, queue, 0, 0, [messageOf(text.padEnd(2_000))], call.now());
      expect(textOf((await loadLeasedMessages(call, batch, [0])).get(0))).toBe(text);
    }
  });

  it.each([300_000, 1_000])("keeps the newest chunks of %i bytes, within its bound", (bytes) => {
    const cache = new ChunkCache();
    const view = new Uint8Array(2 * bytes).subarray(bytes);
    const names = Array.from({ length: (2 * CHUNK_CACHE_BYTES) / bytes }, (_, i) => String(i));
    for (const name of names) cache.add(name, view);
    const kept = names.filter((name) => cache.get(name) !== undefined);
    const keptBytes = kept.reduce((sum, name) => sum + Number(cache.get(name)?.buffer.byteLength), 0);
    expect(kept).toEqual(names.slice(-kept.length));
    expect(keptBytes).toBeLessThanOrEqual(CHUNK_CACHE_BYTES);
    expect(keptBytes).toBeGreaterThan(CHUNK_CACHE_BYTES / 2);
  });
});

it.each([
  ["commit", {}, []],
  ["commit", { group: "g" }, ["commit"]],
  ["commit", { key: "k", group: "k" }, ["commit"]],
  ["commit", { tenant: "t" }, ["commit"]],
  ["rollback", {}, ["message"]],
])("the %s of a job with %j causes the wake-ups %j, and reaches the outlines", async (end, properties, causes) => {
  const call = await openCall();
  const queue = await declared(call, "tenant" in properties ? { tenants: true, maxPerTenant: 1 } : {});
  const batch = await put(call, queue, [messageOf("job", properties)]);
  const session = await attachedSession(call);
  const xid = await started(call, session);
  await accepted(call, session, xid, await take(call, batch));
  await prepared(call, session, xid);
  const wake = vi.spyOn(call.wakeUps, "wake");
  const outdate = vi.spyOn(hintsOf(call).outlines, "outdate");

  await (end === "commit" ? commitBranch(call, xid, undefined, false) : rollbackBranch(call, xid));

  expect([...new Set(wake.mock.calls.map(([, cause]) => cause))]).toEqual(causes);
  expect(outdate).toHaveBeenCalledWith([batch.key]);
});

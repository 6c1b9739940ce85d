// tags: nightly-on-postgres-store nightly-on-dynamodb
import { describe, expect, it } from "vitest";
import { historyByMode } from "../../../shared/domain/history.ts";
import { clientOf } from "../../support/http/client.ts";
import { useInProcessService } from "../../support/in-process.ts";
import { linesOf, queueWithHistory, runsOf, takeAs } from "../../support/steps/history.ts";
import { drain, expectOk, newSession, take } from "../../support/steps/moves.ts";

const service = useInProcessService();
const c = clientOf(async (path, request) => (await service.process("one")).fetch(path, request));

const HOUR_MS = 3_600_000;
const LOST = "lost: the lease ended before the consumer answered";
const hoursOf = (ms: number | undefined): number => Math.round(Number(ms) / HOUR_MS);

describe("a run", () => {
  it("has the given id, the key, the tenant, the consumer and its times, which a renewal doesn't change", async () => {
    const message = { body: "secret", messageId: "given", key: "k", tenant: "acme", delaySeconds: 3_600 };
    const queue = await queueWithHistory(c, [message], { tenants: true });
    service.wait(4 * HOUR_MS);
    const ids = await takeAs(c, "worker:1", queue, { leaseSeconds: 7_200 });
    const [lease] = expectOk(await c.leases(queue)).leases;
    expect(lease).toMatchObject({ consumer: "worker:1" });
    service.wait(HOUR_MS);
    await c.extend(ids, 7_200);
    expect(await runsOf(c, queue)).toEqual([]);
    service.wait(HOUR_MS);
    await c.accept(ids);
    const [run, ...others] = await runsOf(c, queue);
    expect(others).toEqual([]);
    expect(run).toMatchObject({ outcome: "done", messageId: "given", key: "k", tenant: "acme", attempt: 1 });
    expect(run).toMatchObject({ consumer: "worker:1", startedAt: lease?.leasedAt });
    expect(run).not.toHaveProperty("body");
    const ageMs = Date.parse(String(run?.endedAt)) - Date.parse(String(run?.enqueuedAt));
    expect([run?.waitMs, run?.durationMs, ageMs].map(hoursOf)).toEqual([3, 2, 6]);
  });

  it("has the generated id, and the beginning of the body if the queue asks for it", async () => {
    const messages = [{ body: "ä".repeat(50_000) }, { body: "/////////w==", bodyEncoding: "base64" } as const];
    const queue = await queueWithHistory(c, messages, { history: { ...historyByMode.all, bodyBytes: 3 } });
    const [text, binary] = await drain(c, queue);
    expect(await runsOf(c, queue)).toMatchObject([
      { outcome: "done", messageId: text?.messageId, body: "ä" },
      { outcome: "done", messageId: binary?.messageId, body: "////" },
    ]);
  });

  it.each([
    [encodeURI(`<b>"wörker"</b> 'a.b[0]' \\ 5%`), `<b>"wörker"</b> 'a.b[0]' \\ 5%`],
    ["100%", "100%"],
    ["a%00%1B%0Ab", "a   b"],
    [`${"x".repeat(100)}:1`, `${"x".repeat(62)}:1`],
    ["%20", undefined],
  ])("takes the header %s for the name %s", async (header, name) => {
    const queue = await queueWithHistory(c, ["a", "b"]);
    await c.accept(await takeAs(c, header, queue, { maxMessages: 1 }));
    expect((await runsOf(c, queue)).map(({ consumer }) => consumer)).toEqual([name]);
  });

  it("keeps its own consumer when several share a batch, with and without sessions", async () => {
    const queue = await queueWithHistory(c, ["a", "b", "c", "d"]);
    const ids: string[] = [];
    for (const [caller, name] of [
      [c, "one"],
      [await newSession(c), "two"],
      [c, ""],
      [c, "one"],
    ] as const) {
      ids.push(...(await takeAs(caller, name, queue, { maxMessages: 1 })));
    }
    await c.extend(ids, 900);
    await c.accept(ids);
    expect((await runsOf(c, queue)).map(({ consumer }) => consumer)).toEqual(["one", "two", undefined, "one"]);
  });
});

describe("outcomes", () => {
  it("follow a message through a return, a failure, its dead-letter queue and a redrive", async () => {
    const deadLetterQueue = await queueWithHistory(c);
    const queue = await queueWithHistory(c, ["a"], { deadLetterQueue, maxDeliveries: 2 });
    await c.release(await takeAs(c, "w", queue), { countDelivery: false, reason: "later" });
    await c.release(await takeAs(c, "w", queue), { reason: "first" });
    await c.release(await takeAs(c, "w", queue), { reason: "second" });
    await c.redrive(deadLetterQueue);
    await c.accept(await takeAs(c, "w", queue));
    expect(await linesOf(c, queue)).toEqual([
      "a 1 done",
      "a 1 failed: first",
      "a 1 returned: later",
      "a 2 dead: second",
    ]);
    expect(await linesOf(c, deadLetterQueue)).toEqual([`a - moved: to ${queue}`]);
  });

  it("a stale accept and a repeated one add nothing, and a lost run lasts as long as its lease", async () => {
    const queue = await queueWithHistory(c, ["a", "b"]);
    const stale = await takeAs(c, "crashed", queue, { maxMessages: 1, leaseSeconds: 3_600 });
    service.wait(5 * HOUR_MS);
    await c.accept(stale);
    const [, b = ""] = await takeAs(c, "next", queue);
    for (const _ of [1, 2]) await c.accept([...stale, b]);
    expect(await linesOf(c, queue)).toEqual([`a 1 ${LOST}`, "b 1 done"]);
    const [lost] = await runsOf(c, queue, { outcome: "lost" });
    expect([lost?.consumer, hoursOf(lost?.durationMs)]).toEqual(["crashed", 1]);
  });

  it("a last delivery whose lease expires is lost, and then its message is dead", async () => {
    const queue = await queueWithHistory(c, ["a"], { deadLetterQueue: await queueWithHistory(c), maxDeliveries: 1 });
    await takeAs(c, "w", queue);
    service.wait(HOUR_MS);
    await take(c, queue);
    expect(await linesOf(c, queue)).toEqual(["a - dead: max-deliveries", `a 1 ${LOST}`]);
  });

  it("each message of a group that was leased with others is lost, in whichever batch it is", async () => {
    const queue = await queueWithHistory(c, [], { maxPerGroup: 2 });
    for (const body of ["a", "b"]) await c.enqueue(queue, [{ body, messageId: body, group: "g" }]);
    expect(await takeAs(c, "w", queue, { maxPerGroup: 2 })).toHaveLength(2);
    service.wait(HOUR_MS);
    for (const _ of [1, 2]) {
      const ids = await takeAs(c, "w", queue, { maxPerGroup: 2 });
      if (ids.length > 0) await c.accept(ids);
    }
    expect(await linesOf(c, queue)).toEqual([`a 1 ${LOST}`, "a 2 done", `b 1 ${LOST}`, "b 2 done"]);
  });

  it("only what the dead-letter queue takes is dead, and what stays has failed", async () => {
    const deadLetterQueue = await queueWithHistory(c, [], { maxMessages: 1 });
    const queue = await queueWithHistory(c, ["a", "b", "c"], { deadLetterQueue });
    const ids = await takeAs(c, "w", queue);
    await c.reject(ids.slice(0, 2), "bad");
    await c.reject(ids.slice(2), "bad");
    expect(await linesOf(c, queue)).toEqual(["a 1 dead: bad", "b 1 failed: bad", "c 1 failed: bad"]);
  });

  it("tell why a message was dropped without a delivery", async () => {
    const expiring = { body: "b", messageId: "b", ttlSeconds: 600 };
    const queue = await queueWithHistory(c, ["a", expiring], {
      maxMessages: 2,
      overflow: "ring",
      retentionSeconds: 7_000,
    });
    await c.enqueue(queue, [{ body: "c", messageId: "c" }]);
    for (const _ of [1, 2]) {
      service.wait(HOUR_MS);
      await (await service.process("one")).runSchedule();
    }
    expect(await linesOf(c, queue)).toEqual([
      "a - dropped: the queue was full",
      "b - dropped: expired",
      "c - dropped: the queue's retention ended",
    ]);
  });

  it("tell what an operator did", async () => {
    const queue = await queueWithHistory(c, ["a"]);
    await c.endLeases(
      queue,
      (await take(c, queue, 1, 600)).map(({ sequence }) => sequence),
    );
    await c.purge(queue);
    expect(await linesOf(c, queue)).toEqual(["a - removed", "a 1 lost: an operator ended the lease"]);
  });

  it("a cancelled job has one entry, however its lease ends", async () => {
    const keys = ["answers", "hangs", "waits"];
    const queue = await queueWithHistory(
      c,
      keys.map((key) => ({ body: key, messageId: key, key })),
    );
    const [answers = ""] = await takeAs(c, "w", queue, { maxMessages: 2 });
    for (const key of [...keys, ...keys])
      expectOk(await c.call("DELETE", `/queues/${queue}/keys?key=${key}&cancel=true`));
    await c.accept([answers]);
    service.wait(HOUR_MS);
    await take(c, queue);
    expect(await linesOf(c, queue)).toEqual(["answers 1 cancelled", "hangs 1 cancelled", "waits - cancelled"]);
  });

  it("a session's command is recorded when it runs, and once", async () => {
    const [queue, session] = [await queueWithHistory(c, ["a"]), await newSession(c)];
    expectOk(await session.later.accept(await takeAs(session, "w", queue)), 202);
    expect(await linesOf(c, queue)).toEqual([]);
    await (await service.process("one")).runWorker("twice at once");
    expect(await linesOf(c, queue)).toEqual(["a 1 done"]);
  });
});

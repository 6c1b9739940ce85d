// tags: nightly
/** What commit 517399ba was the first to store. The other `data*.test.ts` test the rest of its data. */
import { describe, expect, it } from "vitest";
import { outcomes } from "../../../shared/domain/history.ts";
import { readTenantSpans } from "../../../shared/records/delay-index.ts";
import type { Client } from "../../support/http/client.ts";
import { linesOf, runsOf } from "../../support/steps/history.ts";
import { bodiesOf, expectOk, expectRefused, expectXa, take } from "../../support/steps/moves.ts";
import { acceptWith } from "../../support/steps/results.ts";
import { cancelKey, sendProgress } from "../../support/steps/running.ts";
import { takeAll } from "../../support/steps/tenants.ts";
import { allRecords } from "../../support/tables/all-records.ts";
import { copiesSince, useCopies } from "./serve-copy.ts";

const { serve } = useCopies();

const HOUR = 3_600;
const cancelled = { state: "failed", cancelled: true, reason: "it was cancelled" };

const leaseAll = async (c: Client, queue: string) => (await takeAll(c, queue)).map(({ body }) => body);

describe.each(copiesSince("517399ba"))("a %s that commit %s wrote", (kind, release) => {
  const open = () => serve(kind, release);

  it("lists the runs of each outcome as the release did, for as long as their queue keeps them", async () => {
    const { c, old, wait } = await open();
    const { runs, history } = expectOk(await c.runs("history"));
    expect(runs).toMatchObject(old.answers.runs);
    expect(runs.map(({ outcome }) => outcome)).toEqual(expect.arrayContaining(outcomes.slice(0, 9)));
    expect(history).toEqual({ doneSeconds: 2 * HOUR, failedSeconds: 48 * HOUR, bodyBytes: 8 });
    expect(await runsOf(c, "history", { key: "dead" })).toMatchObject([
      { tenant: "acme", consumer: "worker", body: "grüße " },
    ]);
    expect(await runsOf(c, "history", { timer: "tick" })).toMatchObject([{ messageId: "timed" }]);
    expect(await linesOf(c, "many-runs")).toEqual(Array.from({ length: 40 }, (_, i) => `m${i} 1 done`).toSorted());

    wait(3 * HOUR);
    expect(await linesOf(c, "history")).toEqual([
      "dead 1 dead: no such user",
      "dropped 1 dropped: spam",
      "retried 1 failed: SMTP 451",
      "retried 2 lost: the lease ended before the consumer answered",
    ]);
  });

  it("draws the chart from a stored minute and an open one, and keeps it after its runs have expired", async () => {
    const { c, old, wait, runSchedule } = await open();
    const { since, steps, total } = old.answers.chart;
    const chart = async () => expectOk(await c.chart("history", { since, stepMinutes: 1 }));
    expect(await chart()).toMatchObject({ steps, total });
    expect(total.counts).toMatchObject({ done: 2, failed: 1, cancelled: 1 });

    wait(120);
    await runSchedule();
    wait(12 * HOUR);
    expect(await chart()).toMatchObject({ steps, total });
  });

  it("records the consumer and the start of a lease and of a hold that the release has begun", async () => {
    const { c, old } = await open();
    expectOk(await c.accept([old.deliveries.named]));
    expectXa(await c.commit("1.0b."), "XA_OK");
    const runs = (await runsOf(c, "named")).toSorted((a, b) => a.messageId.localeCompare(b.messageId));
    expect(runs).toMatchObject([
      { messageId: "held", outcome: "done", consumer: "second" },
      { messageId: "leased", outcome: "done", consumer: "first" },
    ]);
    for (const { enqueuedAt, startedAt = "" } of runs) {
      expect([enqueuedAt <= startedAt, startedAt <= old.writtenAt]).toEqual([true, true]);
    }
  });

  it("shows the start and the progress of a running job, and can cancel it", async () => {
    const { c, old } = await open();
    const find = async () => expectOk(await c.findKey("running", "halfway")).messages;
    expect(await find()).toMatchObject(old.answers.halfway);
    expect(expectOk(await c.outcome("running", "halfway"))).toMatchObject({ state: "pending", progress: '{"page":5}' });
    expect((await find())[0]?.progressAt).toBe(old.answers.halfway[0].progressAt);
    expectOk(await sendProgress(c, old.deliveries.halfway, "6"));
    expect(await find()).toMatchObject([{ progress: "6", leasedAt: old.answers.halfway[0].leasedAt }]);

    expect(expectOk(await cancelKey(c, "running", "halfway"))).toEqual({ removed: 1 });
    expectRefused(await c.prepare("1.ff.", { accept: [old.deliveries.halfway] }), "delivery-lost");
  });

  it.each(["handler", "lease"])("commits no cancelled job, and frees its key when its %s ends", async (ending) => {
    const { c, old, wait } = await open();
    const outcomeOf = async (key: string) => expectOk(await c.outcome("running", key, { job: old.jobs[key] }));
    const { stopping, halfway } = old.deliveries;
    expect(await outcomeOf("stopped")).toMatchObject(cancelled);
    expect(await outcomeOf("stopping")).toMatchObject({ state: "pending" });
    expectRefused(await c.prepare("1.ff.", { accept: [stopping] }), "delivery-lost");
    expect(expectOk(await c.extend([stopping], 600)).outcomes).toMatchObject([{ cancelled: true }]);
    expect(await leaseAll(c, "running")).toEqual([]);

    expectOk(await c.accept([halfway]));
    if (ending === "handler") expectOk(await c.release([stopping]));
    else wait(HOUR);
    expect(await leaseAll(c, "running")).toEqual(["successor"]);
    expect(await outcomeOf("stopping")).toMatchObject(cancelled);
    expect(await bodiesOf(c, "running-letters")).toEqual([]);
  });

  it("follows a job that a redrive has moved, and knows when a dead letter was first sent", async () => {
    const { c, old } = await open();
    const outcome = expectOk(await c.outcome("history", "moved", { job: old.jobs.moved }));
    expect(outcome).toMatchObject({ movedTo: { queue: "history-moved" } });
    const [moved] = await take(c, "history-moved");
    expectOk(await acceptWith(c, String(moved?.deliveryId), 1));
    const ended = expectOk(await c.outcome("history-moved", "moved", { job: outcome.movedTo?.job }));
    expect(ended).toMatchObject({ state: "done", value: "1" });

    const [run] = await runsOf(c, "history", { key: "dead" });
    expect(await take(c, "history-letters")).toMatchObject([{ deadLetter: { firstEnqueuedAt: run?.enqueuedAt } }]);
  });

  it("doesn't let a repeated deletion take the new queue of that name", async () => {
    const { c } = await open();
    const headers = { "idempotency-key": "deletion" };
    const repeated = await c.call("DELETE", "/queues/replaced", { headers });
    // Later releases also store the answer.
    if (release === "517399ba") expectRefused(repeated, "not-found");
    else expectOk(repeated, 204);
    expect(await bodiesOf(c, "replaced")).toEqual(["of the new queue"]);
  });

  it.each(["spans", "delay-spans"])("skips a tenant's span only while it is at its limit: %s", async (queue) => {
    const { c, old, store } = await open();
    const own = (await allRecords(store())).filter(({ pk }) => String(pk).startsWith(`QUEUE#${queue}#`));
    const spans = own.filter(({ sk }) => sk === "DELAYS").flatMap(readTenantSpans);
    expect(spans).toMatchObject([queue === "spans" ? { to: 21, hasDelays: false } : { to: 22, hasDelays: true }]);

    const behind = await takeAll(c, queue);
    expect(behind).toMatchObject([{ body: "behind" }]);
    expectOk(await c.accept([String(behind[0]?.deliveryId), old.deliveries[queue]]));
    expect(await leaseAll(c, queue)).toEqual(["flood 0"]);
  });

  it.each(["is due", "is ended early"])("delivers a span's delayed job when its delay %s", async (how) => {
    const { c, wait } = await open();
    expect(await leaseAll(c, "delay-spans")).toEqual(["behind"]);
    const { messages } = expectOk(await c.browse("delay-spans", { state: "delayed" }));
    if (how === "is due") wait(HOUR / 2);
    else expectOk(await c.endDelays("delay-spans", [String(messages[0]?.sequence)]));
    expect(await leaseAll(c, "delay-spans")).toEqual(["delayed"]);
  });
});

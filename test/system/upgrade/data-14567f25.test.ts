// tags: slow
/** What commit 14567f25 was the first to store. The other `data*.test.ts` test the rest of its data. */
import { describe, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startReceiver } from "../../api/push/support.ts";
import { bodiesOf, drain, expectOk } from "../../support/steps/moves.ts";
import { allRecords } from "../../support/tables/all-records.ts";
import { copiesSince, useCopies } from "./serve-copy.ts";

const { serve } = useCopies();

describe.each(copiesSince("14567f25"))("a %s that commit %s wrote", (kind, release) => {
  const open = () => serve(kind, release);

  it("lets the groups of a declared queue wait, and retries its failed job", async () => {
    const { c, url } = await open();
    const queue = new Cairn({ url }).queue("declared");
    expect(await queue.change({})).toMatchObject({ groupsWait: true, maxDeliveries: 20 });
    await queue.change({ leaseSeconds: 7 });
    await queue.declare();
    expect(await queue.change({})).toMatchObject({ groupsWait: true, leaseSeconds: 7 });
    expect(await queue.counts()).toMatchObject({ failed: 1 });
    expect(await queue.job("bad")).toMatchObject({ state: "failed", error: "no such order" });
    await queue.retryJob("bad");
    expect(await bodiesOf(c, "declared")).toEqual(["waiting", "rejected"]);
  });

  it("keeps a route's subscription, and pushes its job to a new address", async () => {
    const { c } = await open();
    expect(expectOk(await c.getQueue("to-route")).push).toMatchObject({
      target: { function: expect.stringMatching(/\/jobs$/), secret: "shop" },
      paused: true,
    });
    const { url, requests } = await startReceiver((response, { headers }) =>
      response.end(JSON.stringify({ call: headers["webhook-id"], batchItemFailures: [] })),
    );
    const push = { target: { function: url, secret: "shop" }, paused: false };
    expectOk(await c.call("PATCH", "/queues/to-route", { body: { push } }));
    await expect.poll(() => requests.map(({ body }) => String(body)).join()).toContain("for the route");
  });

  it("finds the marked job in a span with gaps at once, and the others when they are due", async () => {
    const { c, store, wait } = await open();
    const index = (await allRecords(store())).find(({ pk, sk }) => /^QUEUE#gaps#/.test(String(pk)) && sk === "DELAYS");
    expect(index).toMatchObject({ s: [expect.anything()], h: expect.anything(), x14: 14 });
    expect(await drain(c, "gaps")).toMatchObject([{ body: "later 7" }]);
    wait(3_600);
    expect(await bodiesOf(c, "gaps")).toHaveLength(23);
  });
});

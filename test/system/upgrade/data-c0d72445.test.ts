// tags: slow
/** What commit c0d72445 was the first to store. The other `data*.test.ts` test the rest of its data. */
import { describe, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { expectOk, take } from "../../support/steps/moves.ts";
import { copiesSince, useCopies } from "./serve-copy.ts";

const { serve } = useCopies();

describe.each(copiesSince("c0d72445"))("a %s that commit %s wrote", (kind, release) => {
  it("keeps a group waiting until the hourly retry of its stuck job has succeeded", async () => {
    const { c, wait } = await serve(kind, release);
    expect(await c.stats("stuck")).toMatchObject({ stuck: { messages: "1" } });
    expect(await take(c, "stuck")).toEqual([]);

    wait(3_600);
    const retried = await take(c, "stuck");
    expect(retried).toMatchObject([{ body: "pay", stuck: true }]);
    expectOk(await c.accept(retried.map(({ deliveryId }) => deliveryId)));
    expect(await take(c, "stuck")).toMatchObject([{ body: "ship" }]);
  });

  it("resets a setting that only the stored declaration names", async () => {
    const { c, url } = await serve(kind, release);
    const settings = async () => expectOk(await c.call("GET", "/queues/stuck"));
    expect(await settings()).toMatchObject({ maxDeliveries: 1, rateLimit: { messages: 50, seconds: 1 } });

    await new Cairn({ url }).queue("stuck").declare({ maxDeliveries: 1 });
    expect(await settings()).not.toMatchObject({ rateLimit: { messages: 50, seconds: 1 } });
  });
});

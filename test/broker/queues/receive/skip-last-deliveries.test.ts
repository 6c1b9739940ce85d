import { expect, it } from "vitest";
import { MANY_PASSED } from "../../../../shared/domain/pick-list.ts";
import { useInProcessService } from "../../../support/in-process.ts";
import { shareList } from "../../../support/steps/crowd.ts";
import { expectOk, newQueue } from "../../../support/steps/moves.ts";

const service = useInProcessService();

it.for([undefined, 0, MANY_PASSED])(
  "an acquire can skip last deliveries, whose groups then wait: list %s",
  async (passed) => {
    const { client: c } = await service.process("consumer");
    const queue = await newQueue(c, [], { leaseSeconds: 600, maxDeliveries: 2 });
    const fresh = [..."0123456789"];
    expectOk(await c.enqueue(queue, [{ body: "first", group: "g" }]), 201);
    expectOk(
      await c.enqueue(
        queue,
        ["last", ...fresh].map((body) => ({ body })),
      ),
      201,
    );
    expectOk(await c.enqueue(queue, [{ body: "second", group: "g" }]), 201);
    const deliveryIds = expectOk(await c.acquire(queue, { maxMessages: 2 })).deliveries.map((one) => one.deliveryId);
    expectOk(await c.call("POST", "/deliveries/release", { body: { deliveryIds } }));
    if (passed !== undefined) await shareList(service.store(), queue, service.now, passed);
    const next = async (skipLastDeliveries: boolean) => {
      const wanted = { maxMessages: 20, skipLastDeliveries };
      return expectOk(await c.acquire(queue, wanted)).deliveries.map(({ body }) => body);
    };

    expect([await next(true), await next(true)]).toEqual([fresh, []]);
    const skipped: unknown[] = [];
    await expect.poll(async () => skipped.push(...(await next(false)))).toBe(2);
    expect(skipped.sort()).toEqual(["first", "last"]);
  },
);

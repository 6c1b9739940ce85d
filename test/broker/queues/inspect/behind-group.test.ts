import { expect, it } from "vitest";
import { useApi } from "../../../support/api.ts";
import { newQueue, take } from "../../../support/steps/moves.ts";
import { idsOf } from "../../../support/steps/outcomes.ts";

const { client: c, wait } = useApi();

it("the stats count the messages that wait for a leased or delayed one of their group", async () => {
  const queue = await newQueue(c);
  const behind = async () => (await c.stats(queue)).behindGroup;
  await c.enqueue(
    queue,
    ["a", "a", "a", "b"].map((group) => ({ body: "1", group })),
  );
  await c.enqueue(queue, [{ body: "2", group: "b", delaySeconds: 3_600 }, { body: "alone" }]);
  expect(await behind()).toBeUndefined();

  const first = await take(c, queue, 1, 600);
  expect(await behind()).toBe("2");
  await c.release(idsOf(first), { delaySeconds: 600 });
  await c.enqueue(queue, [{ body: "3", group: "b" }]);
  expect(await behind()).toBe("3");
  wait(601_000);
  expect(await behind()).toBe("1");
});

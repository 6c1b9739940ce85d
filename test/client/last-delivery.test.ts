import { afterEach, expect, it, vi } from "vitest";
import { Cairn, type Queue } from "../../client/src/index.ts";
import { unique } from "../support/names.ts";
import { useService } from "../support/service.ts";

const service = useService();
const newQueue = (): Queue => new Cairn({ url: service.baseUrl }).queue(unique());

afterEach(() => vi.restoreAllMocks());

const catchWarnings = (): (() => readonly unknown[]) => {
  const { mock } = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  return () => mock.calls.filter(([, how]) => Object(how).code === "CAIRN_NO_DEAD_LETTER_QUEUE").map(([text]) => text);
};

it.each(["create", "ensure", "change"] as const)("%s warns once of a queue that drops messages", async (method) => {
  const [queue, warnings] = [newQueue(), catchWarnings()];
  if (method === "change") await queue.create();
  for (const _ of [1, 2]) await queue[method]({ maxDeliveries: 3 });
  expect(warnings()).toEqual([expect.stringContaining(`queue ${queue.name} has maxDeliveries and no deadLetterQueue`)]);
});

it("there is no warning while the queue keeps its messages", async () => {
  const [queue, warnings] = [newQueue(), catchWarnings()];
  await queue.create({ maxDeliveries: 0 });
  await queue.ensure({ deadLetterQueue: unique() });
  await queue.ensure({ maxDeliveries: 3 });
  expect(warnings()).toEqual([]);
  await queue.change({ deadLetterQueue: null });
  expect(warnings()).toHaveLength(1);
});

it("the handler and onError see which delivery is the last", async () => {
  const queue = newQueue();
  await queue.ensure({ maxDeliveries: 3, deadLetterQueue: unique() });
  await queue.send("a");
  const [handled, reported]: [unknown[], unknown[]] = [[], []];
  await using _ = queue.consume(
    ({ lastDelivery }) => {
      handled.push(lastDelivery);
      throw new Error("it fails");
    },
    { waitSeconds: 1, retryDelaySeconds: () => 0, onError: (_, message) => reported.push(message?.lastDelivery) },
  );
  await expect.poll(() => queue.stats()).toMatchObject({ deadLettered: 1 });
  expect(handled).toEqual([undefined, undefined, true]);
  expect(reported).toEqual(handled);
});

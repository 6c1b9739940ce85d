import { beforeAll, describe, expect, it } from "vitest";
import { settingsKey } from "../../../shared/records/keys.ts";
import { type Client, deferred } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { unique } from "../../support/names.ts";
import { expectOk, expectRefused, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const service = useInProcessService();
let one: InProcess;
let c: Client;
let other: Client;

beforeAll(async () => {
  one = await service.process("one");
  c = one.client;
  other = (await service.process("other")).client;
});

/** Gives a stored queue the settings that an older version wrote. */
const storeSettings = async (queue: string, set: Readonly<Record<string, string | number>>) => {
  const change = { set: Object.entries(set).map(([name, value]) => [["settings", name], value] as const) };
  const write = { kind: "update", key: settingsKey(queue), change, require: [] } as const;
  expect((await service.store().commit([write])).done).toBe(true);
};

describe("a dead-letter queue that does not exist", () => {
  it("is refused, and the queue is not created", async () => {
    const [queue, missing] = [unique(), unique("misspelt")];
    const answer = await c.declare(queue, { deadLetterQueue: missing });
    expectRefused(answer, "not-found");
    expect(answer.problem?.detail).toContain(`deadLetterQueue: queue ${missing} does not exist`);
    expectRefused(await c.getQueue(queue), "not-found");
  });

  it("is refused when the declaration runs as a command, and found when an earlier command declares it", async () => {
    const session = await c.attached(unique("session"));
    const [letters, queue, wrong] = [unique("letters"), unique(), unique()];
    deferred(await session.later.declare(letters));
    deferred(await session.later.declare(queue, { deadLetterQueue: letters }));
    deferred(await session.later.declare(wrong, { deadLetterQueue: unique("misspelt") }));
    await one.runWorker();
    const { completions } = expectOk(await session.completions(session.context.session ?? ""));
    expect(completions.map(({ status }) => status)).toEqual([201, 201, 404]);
  });
});

describe("maxDeliveries", () => {
  it("is 20 with a dead-letter queue, unless it is given", async () => {
    const deadLetterQueue = await newQueue(c);
    const [byDefault, given] = [unique(), unique()];
    expect(expectOk(await c.declare(byDefault, { deadLetterQueue }), 201).maxDeliveries).toBe(20);
    expect(expectOk(await c.declare(byDefault, { deadLetterQueue }), 200).maxDeliveries).toBe(20);
    expect(expectOk(await c.declare(given, { deadLetterQueue, maxDeliveries: 0 }), 201).maxDeliveries).toBe(0);
  });
});

describe("the deletion of a dead-letter queue", () => {
  it("is refused while queues name it, and says which", async () => {
    const letters = await newQueue(c);
    const queues = [await newQueue(c, [], { deadLetterQueue: letters }), await newQueue(c)].toSorted();
    // An older version has stored the second one: nothing but its settings says so.
    for (const queue of queues) await storeSettings(queue, { deadLetterQueue: letters });
    const answer = await c.deleteQueue(letters);
    expectRefused(answer, "not-allowed");
    expect(answer.problem?.detail).toContain(`is the dead-letter queue of ${queues.join(", ")}:`);
    for (const queue of queues) expectOk(await c.deleteQueue(queue), 204);
    expectOk(await c.deleteQueue(letters), 204);
  });

  it("with force succeeds, and failed messages stay from then on", async () => {
    const letters = await newQueue(c);
    const queue = await newQueue(c, ["a"], { deadLetterQueue: letters });
    expectOk(await c.deleteQueue(letters, { force: true }), 204);
    expectOk(await c.reject(idsOf(await take(c, queue))));
    expect(await c.stats(queue)).toMatchObject({ available: "0", retrying: "1", settled: "0", deadLettered: "0" });
  });

  it("is refused when a queue names it at the same moment", async () => {
    const letters = await newQueue(c);
    const queue = unique();
    let isDeclared = false;
    one.onCall = async ({ operation }, next) => {
      if (operation === "TransactWriteItems" && !isDeclared) {
        isDeclared = true;
        expectOk(await other.declare(queue, { deadLetterQueue: letters }), 201);
      }
      return next();
    };
    const answer = await c.deleteQueue(letters);
    one.onCall = undefined;
    expect(isDeclared).toBe(true);
    expectRefused(answer, "not-allowed");
    expectOk(await c.getQueue(letters));
  });
});

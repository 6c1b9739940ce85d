/** What `CairnQueue` and `CairnSubscription` do to settings that operators change, too. A server of the test is CloudFormation. */
import { describe, expect, onTestFinished, test } from "vitest";
import { contextOf, handlersOf } from "../../../local/handlers.ts";
import { defaultPush } from "../../../shared/domain/push.ts";
import { defaultSettings } from "../../../shared/domain/queue.ts";
import { Deployment } from "../../api/push/deployment.ts";
import { startReceiver } from "../../api/push/support.ts";

async function deployed() {
  const aws = new Deployment(async () => []);
  aws.onBell = () => {};
  onTestFinished(() => aws.close());
  const { url: ResponseURL, requests } = await startReceiver((response) => response.end());
  const [service, fetch] = [aws.service(), await aws.openApi()];
  const handler = await handlersOf({ service })("push/resources");
  const call = async (method: string, queue: string, body: object) =>
    expect((await fetch(`/queues/${queue}`, { method, body: JSON.stringify(body) })).status).toBeLessThan(300);
  await call("PUT", "failed", {});
  const send = async (RequestType: string, now: object, before?: object, formerQueue = "orders") => {
    const event = {
      ...{ StackId: "arn:aws:cloudformation:eu-west-1:1:stack/Shop/1", RequestId: "r", LogicalResourceId: "Id" },
      ...{ RequestType, ResponseURL, PhysicalResourceId: formerQueue },
      ResourceProperties: { Queue: "orders", Settings: JSON.stringify(now) },
      ...(before && { OldResourceProperties: { Queue: formerQueue, Settings: JSON.stringify(before) } }),
    };
    await handler(event, contextOf("", 30_000));
    const { Status, Reason } = JSON.parse(String(requests.pop()?.body));
    if (Status !== "SUCCESS") throw new Error(Reason);
  };
  const context = service.openCall(() => 30_000);
  return {
    create: (now: object) => send("Create", now),
    /** A rollback is an update in the other direction. */
    update: (before: object, now: object, formerQueue?: string) => send("Update", now, before, formerQueue),
    declare: (settings: object) => call("PUT", "orders", settings),
    patch: (changes: object) => call("PATCH", "orders", changes),
    settings: async () => (await context.queues.findCurrent(context, "orders"))?.settings,
  };
}

test("the deletion of a resource whose type the stack no longer has succeeds", async () => {
  const aws = new Deployment(async () => []);
  onTestFinished(() => aws.close());
  const { url: ResponseURL, requests } = await startReceiver((response) => response.end());
  const handler = await handlersOf({ service: aws.service() })("push/resources");
  const resource = { ResourceType: "Custom::CairnFirstLevel", ResourceProperties: { Table: "t", TableId: "Table" } };
  const ids = { StackId: "arn/Cairn/1", RequestId: "1", LogicalResourceId: "PushFirstLevel", PhysicalResourceId: "t" };

  await handler({ RequestType: "Delete", ResponseURL, ...resource, ...ids }, contextOf("push/resources", 30_000));

  expect(requests.map(({ body }) => JSON.parse(String(body)))).toEqual([{ Status: "SUCCESS", ...ids }]);
});

describe("CairnQueue", () => {
  const safe = { ...defaultSettings, groupsWait: true, maxDeliveries: 20, deadLetterQueue: "orders.dead-letters" };
  const existing = { deadLetterQueue: "failed", maxDeliveries: 4, retentionSeconds: 600, maxMessages: 9 };

  test("gives an existing queue the settings that it names, and leaves the others", async () => {
    const { declare, create, settings } = await deployed();
    await declare(existing);
    await create({ leaseSeconds: 5 });

    expect(await settings()).toEqual({ ...defaultSettings, ...existing, leaseSeconds: 5 });
  });

  test("has the defaults of declare(), and undoes only its own changes", async () => {
    const { create, update, patch, settings } = await deployed();
    const ofOperator = { retentionSeconds: 600 };
    const paused = { deadLetterQueue: null, paused: true };
    await create({});
    await patch({ ...ofOperator, paused: true });
    await update({}, { leaseSeconds: 5 });
    expect(await settings()).toEqual({ ...safe, ...ofOperator, leaseSeconds: 5, paused: true });

    await update({ leaseSeconds: 5 }, paused);
    expect(await settings()).toEqual({ ...defaultSettings, ...ofOperator, ...paused });
    await update(paused, {});
    expect(await settings()).toEqual({ ...safe, ...ofOperator });
    await update({}, { deadLetterQueue: safe.deadLetterQueue });
    expect(await settings()).toEqual({ ...safe, ...ofOperator, groupsWait: undefined });
  });

  test("changes nothing when a template loses the property declared, or is rolled back to it", async () => {
    const { create, update, patch, settings } = await deployed();
    await create({});
    await patch({ maxDeliveries: 7 });
    await update({ declared: true }, {});
    await update({}, { declared: true });

    expect(await settings()).toEqual({ ...safe, maxDeliveries: 7 });
  });

  test("does the same if it is changed to name another queue", async () => {
    const { declare, update, settings } = await deployed();
    await declare(existing);
    await update({ leaseSeconds: 5, retentionSeconds: 600 }, { leaseSeconds: 5 }, "former");

    expect(await settings()).toEqual({ ...defaultSettings, ...existing, leaseSeconds: 5 });
  });

  test("changes only what has changed in the template, in an update and in its rollback", async () => {
    const { create, patch, update, settings } = await deployed();
    const [first, second] = [
      { leaseSeconds: 5, maxMessages: 9 },
      { leaseSeconds: 6, maxMessages: 9, strictOrder: true },
    ];
    const ofOperator = { maxMessages: 100, retentionSeconds: 600 };
    await create(first);
    await patch(ofOperator);

    await update(first, second);
    expect(await settings()).toEqual({ ...safe, ...second, ...ofOperator });
    await update(second, first);
    expect(await settings()).toEqual({ ...safe, ...first, ...ofOperator });
  });

  test("sets and removes a rate limit and maxPerGroup, and keeps priorities and an operator's pause", async () => {
    const { create, patch, update, settings } = await deployed();
    const first = { priorities: 3, maxPerGroup: 5, paused: false, rateLimit: { messages: 10, seconds: 1 } };
    const second = { ...first, rateLimit: { messages: 20, seconds: 1 } };
    await create(first);
    await patch({ paused: true });

    await update(first, second);
    expect(await settings()).toEqual({ ...safe, ...second, paused: true });
    await expect(update(second, { ...second, priorities: 2 })).rejects.toThrow(
      "can only be set when a queue is created",
    );
    await update(second, {});
    expect(await settings()).toEqual({ ...safe, priorities: 3, paused: true });
  });

  test("resets a setting that the template no longer names, unless an operator has changed it", async () => {
    const { declare, patch, update, settings } = await deployed();
    const template = { leaseSeconds: 5, retentionSeconds: 600, deadLetterQueue: "failed", maxDeliveries: 3 };
    // As the provider of 36adadd did.
    await declare(template);
    await patch({ leaseSeconds: 7 });
    await update(template, {});

    expect(await settings()).toEqual({ ...safe, leaseSeconds: 7 });
  });

  test.each([{ deadLetterQueue: "orders" }, { maxBytes: 5 }, { leaseSeconds: "from a parameter" }])(
    "is rolled back without a change after an update to %j has failed",
    async (wrong) => {
      const { declare, create, update, settings } = await deployed();
      await declare({ ...existing, leaseSeconds: 7 });
      await create({});
      await expect(update({}, wrong)).rejects.toThrow(/deadLetterQueue|maxBytes|leaseSeconds/);
      await update(wrong, {});

      expect(await settings()).toEqual({ ...defaultSettings, ...existing, leaseSeconds: 7 });
    },
  );

  test.each([
    [{ maxMessages: 9 }, { maxMessages: 20 }],
    [{}, { partitions: 2 }],
  ])("with %j is rolled back from %j, which a queue can't lose", async (declared, template) => {
    const { declare, update, settings } = await deployed();
    await declare(declared);
    await update({}, template);
    await update(template, {});

    expect(await settings()).toEqual({ ...safe, ...template });
  });

  test.each([
    [{}, { deadLetterQueue: "failed" }, 20],
    [{ maxDeliveries: 0 }, { maxDeliveries: 0, deadLetterQueue: "failed" }, 0],
    [{ maxDeliveries: 10, deadLetterQueue: "failed" }, { maxDeliveries: 10 }, 10],
    [{ maxDeliveries: 20 }, { maxDeliveries: 20, deadLetterQueue: null }, 20],
    [{}, { deadLetterQueue: null }, 0],
    [{ maxDeliveries: 3, deadLetterQueue: "failed" }, { deadLetterQueue: "failed" }, 20],
    [{ deadLetterQueue: "failed" }, {}, 20],
  ])("from %j to %j has maxDeliveries %i", async (before, now, maxDeliveries) => {
    const { create, update, settings } = await deployed();
    await create(before);
    await update(before, now);

    expect(await settings()).toEqual({ ...("deadLetterQueue" in now ? defaultSettings : safe), ...now, maxDeliveries });
  });

  test("declares a queue again that was deleted", async () => {
    const { update, settings } = await deployed();
    await update({ leaseSeconds: 5 }, { leaseSeconds: 5, strictOrder: true });

    expect(await settings()).toEqual({ ...safe, leaseSeconds: 5, strictOrder: true });
  });
});

describe("CairnSubscription", () => {
  const first = { target: { function: "ship" }, batchSize: 1 };
  const subscribed = async () => {
    const { declare, create, update, patch, settings } = await deployed();
    await declare({});
    await create({ push: first });
    return {
      patch: (push: object | null) => patch({ push }),
      update: (before: object, now: object, formerQueue?: string) =>
        update({ push: before }, { push: now }, formerQueue),
      expectPush: async (push: object) =>
        expect((await settings())?.push).toEqual({ ...defaultPush, owner: "Shop/Id", ...push }),
    };
  };

  test("keeps an operator's pause and concurrency in an update, and in its rollback", async () => {
    const { patch, update, expectPush } = await subscribed();
    const second = { target: { url: "https://example.com/in", secret: "shop" }, timeoutSeconds: 60 };
    const ofOperator = { paused: true, concurrency: 1 };
    await patch(ofOperator);

    await update(first, second);
    await expectPush({ ...second, ...ofOperator });
    await update(second, first);
    await expectPush({ ...first, ...ofOperator });
    // The rollback of a failed move to another queue.
    await update(first, first, "other");
    await expectPush({ ...first, ...ofOperator });
  });

  test("keeps the pause if the template has paused: false all along, and follows a change of that", async () => {
    const { patch, update, expectPush } = await subscribed();
    await patch({ paused: true });

    await update({ ...first, paused: false }, { ...first, paused: false, concurrency: 2 });
    await expectPush({ ...first, paused: true, concurrency: 2 });
    await update({ ...first, paused: true }, first);
    await expectPush({ ...first, concurrency: 2 });
  });

  test("subscribes again if an operator has ended the subscription", async () => {
    const { patch, update, expectPush } = await subscribed();
    await patch(null);
    await update(first, { ...first, concurrency: 2 });

    await expectPush({ ...first, concurrency: 2 });
  });
});

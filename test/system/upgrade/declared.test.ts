// tags: nightly
/** A declared queue, with version 0.6.0 beside today's code on one table. */
import { expect, it, onTestFinished } from "vitest";
import { Cairn, Reject } from "../../../client/src/index.ts";
import { startEngines, startService } from "../../support/servers/service.ts";
import { today, useRelease } from "./release-code.ts";

const release = useRelease("83ad294a");

it("the old service refuses to declare, but keeps a declaration and its failed jobs", async () => {
  const engines = await startEngines();
  onTestFinished(async () => void (await engines.stop()));
  const CAIRN_TABLE = `cairn-declared-${process.pid}-${Date.now()}`;
  const env = { DYNAMODB_ENDPOINT: engines.dynamodbEndpoint, SQS_ENDPOINT: engines.sqsEndpoint, CAIRN_TABLE };
  const queueAt = async (root: string) => {
    const service = await startService({ root, env });
    onTestFinished(async () => void (await service.stop()));
    return new Cairn({ url: service.baseUrl }).queue("orders");
  };
  const old = await queueAt(release);
  const current = await queueAt(today);

  await expect(old.declare()).rejects.toThrow("too old to declare a queue: upgrade it to version 0.7");
  await expect(old.stats()).rejects.toThrow("does not exist");
  await current.declare();
  const settings = await old.ensure({ leaseSeconds: 5, partitions: 2 });
  expect(settings).toMatchObject({ maxDeliveries: 20, deadLetterQueue: "orders.dead-letters" });
  expect(await current.change({})).toEqual({ ...settings, declared: true, warnOfGroups: true });

  await old.send("job");
  await using _ = old.consume(() => Promise.reject(new Reject("no")), { waitSeconds: 1, onError() {} });
  await expect.poll(() => current.stats()).toMatchObject({ deadLettered: 1, dropped: 0 });
});

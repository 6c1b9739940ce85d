// tags: slow needs-time nightly-on-postgres-store
import { expect, it, onTestFinished } from "vitest";
import { startService } from "../../support/servers/service.ts";
import { startBranch } from "./branch.ts";
import { native, sqsClient, sqsQueue } from "./support.ts";

it("an SQS send in a prepared branch survives kill -9, and appears only at the commit", async () => {
  const first = await startService();
  onTestFinished(async () => void (await first.stop()));
  const q = await sqsQueue({ sqs: sqsClient(first.baseUrl) });
  const { xid, suffix, verb } = await startBranch(first.baseUrl);
  const { MessageId } = await q.send("a", { QueueUrl: q.QueueUrl + suffix });
  await verb("end");
  await verb("prepare");
  expect(await q.bodies()).toEqual([]);
  await first.kill9();

  const second = await startService({ dataDir: first.dataDir });
  onTestFinished(async () => void (await second.stop()));
  const receive = async () =>
    (await sqsClient(second.baseUrl).receiveMessage({ QueueUrl: q.name, MaxNumberOfMessages: 10 })).Messages;
  await native(second.baseUrl, "POST /recovery");
  expect(await receive()).toBeUndefined();
  await native(second.baseUrl, `POST /dtx/${xid}/commit`);
  expect(await receive()).toMatchObject([{ MessageId, Body: "a" }]);
});

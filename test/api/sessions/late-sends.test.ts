/** Each way to send must note its session. `test/broker/queues/search/late-messages.test.ts` has the ways in which a search can pass a send. */
import { expect, it } from "vitest";
import { enqueueApart } from "../../../bench/load/backlog.ts";
import { MANY_PASSED } from "../../../shared/domain/pick-list.ts";
import { batchSk } from "../../../shared/records/keys.ts";
import type { Client } from "../../support/http/client.ts";
import { useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import { enqueueBodies, expectOk, newQueue, newSession, take } from "../../support/steps/moves.ts";

const service = useInProcessService();

const inBranch = async (session: Client, queue: string, bodies: readonly string[]) => {
  const xid = newXid();
  expectOk(await session.start(xid));
  await enqueueBodies(session.within(xid), queue, bodies);
  expectOk(await session.end(xid));
  expectOk(await session.prepare(xid));
  expectOk(await session.commit(xid));
};

it.each([
  ["enqueue", enqueueBodies],
  ["commit", inBranch],
])("a session's next message doesn't overtake a slow %s behind leased messages", async (_, send) => {
  const sender = await service.process("sender");
  const { client } = await service.process("consumer");
  const queue = await newQueue(client, [], { leaseSeconds: 3_600 });
  const next = async () => (await take(client, queue))[0]?.body;
  await enqueueApart(service.store(), queue, MANY_PASSED);
  expect(await take(client, queue, MANY_PASSED)).toHaveLength(MANY_PASSED);

  const session = await newSession(sender.client, 3_600);
  const [reached, passed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  sender.onCall = ({ input }, call) => {
    if (!JSON.stringify(input).includes(batchSk(MANY_PASSED))) return call();
    reached.resolve();
    return passed.promise.then(call);
  };
  const sending = send(session, queue, ["first"]);
  await reached.promise;
  await enqueueBodies(client, queue, ["other"]);
  expect(await next()).toBe("other");
  passed.resolve();
  await sending;
  await enqueueBodies(session, queue, ["second"]);

  expect([await next(), await next()]).toEqual(["first", "second"]);
});

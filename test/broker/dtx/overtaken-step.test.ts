import { expect, it } from "vitest";
import { useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import { begin, drain, endAndPrepare, expectOk, expectXa, newQueue, newSession } from "../../support/steps/moves.ts";

const service = useInProcessService();

const MESSAGES = 110;

it.each([1, 2])("a large commit adds no message twice if another process finishes it before step %d", async (step) => {
  const [one, two] = [await service.process("one"), await service.process("two")];
  const queue = await newQueue(two.client);
  const [session, xid] = [await newSession(two.client), newXid()];
  const branch = await begin(session, xid);
  for (let i = 0; i < MESSAGES; i++) expectOk(await branch.enqueue(queue, [{ body: `${i}` }]), 201);
  await endAndPrepare(session, xid);
  let steps = 0;
  let drained = 0;
  one.onCall = async ({ operation }, next) => {
    if (operation === "TransactWriteItems" && ++steps === step) {
      expectXa(await two.client.commit(xid), "XA_OK");
      drained = (await drain(two.client, queue)).length;
    }
    return next();
  };

  expectXa(await one.client.commit(xid), "XA_OK");

  expect(drained).toBe(MESSAGES);
  expect(await drain(two.client, queue)).toEqual([]);
});

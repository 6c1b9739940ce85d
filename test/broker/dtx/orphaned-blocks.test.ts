import { expect, it } from "vitest";
import { useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import { begin, bodiesOf, expectOk, expectXa, newQueue, newSession } from "../../support/steps/moves.ts";
import { allRecords } from "../../support/tables/all-records.ts";

const service = useInProcessService();

/** The blocks of branches that are in the table. */
const blocks = async (): Promise<readonly string[]> => {
  const records = await allRecords(service.store());
  return records.flatMap(({ sk }) => (String(sk).startsWith("OPS#") ? [String(sk)] : []));
};

it("a commit that comes after a rollback deletes the block that it has stored", async () => {
  const [one, two] = [await service.process("one"), await service.process("two")];
  const queue = await newQueue(one.client);
  const s = await newSession(one.client);
  const xid = newXid();
  const b = await begin(s, xid);
  // Records make it large: each deduplication id is one.
  const messages = Array.from({ length: 120 }, (_, i) => ({ body: `${i}`, deduplicationId: `${i}` }));
  expectOk(await b.enqueue(queue, messages.slice(0, 60)), 201);
  expectOk(await b.enqueue(queue, messages.slice(60)), 201);
  expectXa(await s.end(xid), "XA_OK");
  let isHeld = false;
  one.onCall = async ({ operation, input }, next) => {
    if (!isHeld && operation === "PutItem" && JSON.stringify(input).includes('"OPS#')) {
      isHeld = true;
      expectXa(await two.client.rollback(xid), "XA_OK");
    }
    return next();
  };
  await one.client.commit(xid, { onePhase: true });
  expect(isHeld).toBe(true);
  expect(await blocks()).toEqual([]);
  expect(await bodiesOf(two.client, queue)).toEqual([]);
});

import { expect, it } from "vitest";
import { rollbackBranch } from "../../../shared/broker/dtx/verbs.ts";
import { Unavailable } from "../../../shared/store/port.ts";
import { accepted, attachedSession, prepared, started } from "../../support/steps/branches.ts";
import { counts, declared, put, reread, take } from "../../support/steps/messages.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable();

it("a rollback that another process finishes keeps the delay and the count of the call that decided it", async () => {
  const call = table.call();
  const [queue, session] = [await declared(call), await attachedSession(call)];
  const xid = await started(call, session);
  const batches = await Promise.all(Array.from({ length: 120 }, () => put(call, queue, ["a"])));
  for (const batch of batches) await accepted(call, session, xid, await take(call, batch));
  await prepared(call, session, xid);
  const visibleAtMs = call.now() + 60_000;

  const outOfTime = rollbackBranch(table.call(0), xid, undefined, { delaySeconds: 60, countDelivery: false });
  await expect(outOfTime).rejects.toThrow(Unavailable);
  expect(await counts(call, queue)).toMatchObject({ held: 120 });
  table.wait(5_000);
  expect(await rollbackBranch(table.call(), xid)).toEqual({ xa: "XA_OK" });

  for (const batch of batches) {
    expect((await reread(call, batch))?.states).toEqual([{ state: "available", deliveries: 0, visibleAtMs }]);
  }
});

/** What a consumer in rounds leaves: leases ahead, an early pack, and one whose first job has got its lease back. */
import assert from "node:assert/strict";
import { expectXa } from "../../support/steps/moves.ts";
import { earlyBody, packXids, takeAhead } from "../../support/steps/packs.ts";
import { declare, HOUR, send, type Work } from "../stage.ts";

export const rounds: Work = async ({ c, deliveries }) => {
  const leaseAhead = async (queue: string): Promise<string[]> => {
    await declare(c, { [queue]: {} });
    await send(c, queue, "a", "b", "c");
    const taken = await takeAhead(c, queue, 3, HOUR);
    assert.equal(taken.filter(({ ahead }) => ahead).length, 3);
    return taken.map(({ deliveryId }) => deliveryId);
  };
  await leaseAhead("ahead");
  expectXa(await c.prepare(packXids(3, "e".repeat(40)).xid, earlyBody(await leaseAhead("early"))), "XA_OK");

  const ids = await leaseAhead("given-back");
  const { xid, parts } = packXids(3, "f".repeat(40));
  expectXa(await c.prepare(xid, earlyBody(ids, 2)), "XA_OK");
  expectXa(await c.rollback(String(parts[0]), { startedAfterMs: 5 }), "XA_OK");
  deliveries.givenBack = String(ids[0]);
};

/** Records that only load, a restore or a second process would cause. The release's functions write them directly. */
import assert from "node:assert/strict";
import type { Tokens } from "../../../local/access/tokens.ts";
import { expectOk } from "../../support/steps/moves.ts";
import { declare, HOUR, START_MS, type Work } from "../stage.ts";

export const restore: Work = async ({ c, code, store }) => {
  // This call gives the store its id.
  expectOk(await c.storeStatus());
  await code.endRestore(store, await code.beginRestore(store, 0, START_MS - HOUR * 1_000), START_MS);
  await code.endHold(store, START_MS);
};

/** A queue's consumers have collided, and the sweep has stopped at that queue. */
export const cursorAndCollisions: Work = async ({ c, code, store }) => {
  await declare(c, { collided: {} });
  const item = await store.read(code.settingsKey("collided"));
  assert(item);
  const queue = code.readQueue("collided", item);
  const { pk, sk } = code.counterKey({ ...queue, partition: 0 });
  const writes = [code.recordCollisions(queue, Date.now()), code.putCursor("queues", { [pk]: sk }, Date.now())];
  assert((await store.commit(writes)).done);
};

/** The token of a pushed module, which processes share only in PostgreSQL. */
export const sharedToken: Work = async ({ kind, code, store }) => {
  if (kind !== "store in PostgreSQL") return;
  const issued = [{ digest: code.digestOf("7".repeat(64)), caller: { name: "push:pushed" } }];
  const shared = new code.SharedTokens({ issued } as unknown as Tokens, () => store as never);
  await shared.publish();
  // The stop would remove the token, which a killed process leaves behind.
  issued.pop();
  await shared.stop();
};

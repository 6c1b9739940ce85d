/** What the sessions of databases keep about their outboxes. */
import assert from "node:assert/strict";
import { expectOk } from "../../support/steps/moves.ts";
import { beat, neglect } from "../../support/steps/outboxes.ts";
import { HOUR, type Work } from "../stage.ts";

/** One relay is silent, and has left old rows and rows that are set aside. The other has promised to return within an hour. */
export const heartbeats: Work = async ({ c, wait }) => {
  await neglect(c, wait, "neglected");
  expectOk(await beat(c, "a".repeat(16), { name: "relayed", periodSeconds: HOUR }), 201);
};

/** Only a caller with a token or a role has a name, so the release's functions write this heartbeat directly. */
export const namedSender: Work = async ({ code, store }) => {
  const rows = { waiting: 0, setAside: 0, more: false, oldestAgeSeconds: 0 };
  const heartbeat = { name: "named", ...rows, periodSeconds: HOUR, sender: "shop-relay" };
  const session = code.attach(undefined, `db-${"b".repeat(16)}`, 1, Date.now(), { heartbeat });
  assert((await store.commit(code.writeSession(undefined, session))).done);
};

/** A relay has just said that it refuses its database. */
export const trouble: Work = async ({ c }) => {
  expectOk(await beat(c, "c".repeat(16), { name: "troubled", trouble: "refused" }), 201);
};

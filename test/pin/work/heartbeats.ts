/** What the sessions of databases keep about their outboxes. */
import { expectOk } from "../../support/steps/moves.ts";
import { beat, neglect } from "../../support/steps/outboxes.ts";
import { HOUR, type Work } from "../stage.ts";

/** One relay is silent, and has left old rows and rows that are set aside. The other has promised to return within an hour. */
export const heartbeats: Work = async ({ c, wait }) => {
  await neglect(c, wait, "neglected");
  expectOk(await beat(c, "a".repeat(16), { name: "relayed", periodSeconds: HOUR }), 201);
};

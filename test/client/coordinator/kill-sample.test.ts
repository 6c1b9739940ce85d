/** A small part of the kill matrices. */
import { describe, it } from "vitest";
import { type Store, sqlOf, useKills } from "../support/kills.ts";
import type { Shop } from "../support/shop.ts";

const expectAgreement = await useKills();

const outboxOf = ({ open, items }: Shop): Store => ({
  on: "outbox",
  // The commit of the rows, and the hand-over's prepare, commit, and commit at the service.
  steps: { send: 4 },
  async recover(scenarios) {
    for (const { item } of scenarios) {
      const db = await open({ outbox: true, schema: item });
      await db.recover();
      await db.flush();
    }
  },
  items,
});

describe("a row and a message, or neither, after kill -9 at each step", () => {
  it("in two phases", () => expectAgreement(sqlOf, ["killed after"]));

  it("with the outbox", () => expectAgreement(outboxOf, ["killed before", "killed after"]));
});

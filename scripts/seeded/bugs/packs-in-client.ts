import type { Bug } from "../bug.ts";

/** Packs, as the client prepares and ends them. */
export const packsInClient: readonly Bug[] = [
  {
    name: "client-pack-record-has-other-gtrid",
    rule: "The commit record of a part has the gtrid under which it was prepared.",
    file: "client/src/coordinator/coordinator.ts",
    find: "return result.name.gtrid;",
    replace: "return gtrid;",
  },
  {
    name: "client-pack-commits-early",
    rule: "A pack is committed only when the database has committed all its parts.",
    file: "client/src/coordinator/pack.ts",
    find: "if (size === this.#size)",
    replace: "if (size === this.#size - 1)",
  },
  {
    name: "client-pack-commit-assumed",
    rule: "After a failed commit of a pack, each part is committed by its own call.",
    file: "client/src/coordinator/pack.ts",
    find: "() => false,",
    replace: "() => true,",
  },
  {
    name: "client-pack-waits-for-hung-commit",
    rule: "A COMMIT that hangs holds up no other part.",
    file: "client/src/coordinator/pack.ts",
    find: "this.#committed.size === committed",
    replace: "this.#committed.size < committed",
  },
  {
    name: "client-pack-refused-keeps-names",
    rule: "After the refusal of a pack, each branch has its own gtrid again.",
    file: "client/src/coordinator/prepares.ts",
    find: "resultOf({ gtrid }, this.#calls.call(",
    replace: "resultOf(part, this.#calls.call(",
  },
  {
    name: "client-pack-unpacked-is-refusal",
    rule: "The parts of a pack that was stored without an answer are not prepared a second time.",
    file: "client/src/coordinator/prepares.ts",
    find: "if (found !== undefined) return found;",
    replace: "",
  },
  {
    name: "client-pack-part-assumed-prepared",
    rule: "A part that was rolled back during the prepare of its pack does not let its database commit.",
    file: "client/src/coordinator/prepares.ts",
    find: 'return result.state === "refused" ? undefined : result;',
    replace: 'return result.state === "refused" ? undefined : { state: "prepared", name: { gtrid } };',
  },
  {
    name: "client-pack-mixes-databases",
    rule: "A part keeps the prefix by which its database recovers it.",
    file: "client/src/coordinator/packer.ts",
    find: "ids[i] === ids[0]",
    replace: "true",
  },
  {
    name: "client-pack-takes-any-message",
    rule: "Only messages whose order is free, and that Cairn stores for certain, are packed.",
    file: "client/src/coordinator/packer.ts",
    find: "value === undefined || PLAIN_FIELDS.has(name)",
    replace: "true",
  },
  {
    name: "client-pack-takes-all-time",
    rule: "A pack that fails or is silent leaves each part time for a call of its own.",
    file: "client/src/coordinator/pack.ts",
    find: "...limitsOfShared(connection, PREPARE_ATTEMPTS),",
    replace: "",
  },
  {
    name: "client-pack-late-fails-consumer",
    rule: "A consumer whose message a late pack holds goes on as its part.",
    file: "client/src/coordinator/prepares.ts",
    find: "(await this.#findPart(part, limits())) ?? own",
    replace: "own",
  },
];

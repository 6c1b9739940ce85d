import type { Bug } from "../bug.ts";

/** Packs, as the client prepares and ends them. */
export const packsInClient: readonly Bug[] = [
  {
    name: "client-pack-record-has-other-gtrid",
    rule: "The commit record of a part has the gtrid under which it was prepared.",
    file: "client/src/coordinator/coordinator.ts",
    find: "return branch.gtrid;",
    replace: "return gtrid;",
  },
  {
    name: "client-pack-commits-early",
    rule: "A pack is committed only when the database has committed all its parts.",
    file: "client/src/coordinator/pack.ts",
    find: "if (size === this.#works.length)",
    replace: "if (size === this.#works.length - 1)",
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
    file: "client/src/coordinator/packer.ts",
    find: "of parts) rename({ gtrid });",
    replace: "of parts) void [rename, gtrid];",
  },
  {
    name: "client-pack-unpacked-is-refusal",
    rule: "The parts of a pack that was unpacked during its prepare are not prepared a second time.",
    file: "client/src/coordinator/packer.ts",
    find: ' || isCode(error, "other-outcome")',
    replace: "",
  },
  {
    name: "client-pack-part-assumed-prepared",
    rule: "A part that was rolled back during the prepare of its pack does not let its database commit.",
    file: "client/src/coordinator/coordinator.ts",
    find: "throw isRefusal(failure) && !isUnavailable(failure) ? error : failure;",
    replace: "void failure;",
  },
  {
    name: "client-pack-mixes-databases",
    rule: "A part keeps the prefix by which its database recovers it.",
    file: "client/src/coordinator/packer.ts",
    find: "prefixOf(gtrid) === prefix",
    replace: "true",
  },
  {
    name: "client-pack-takes-any-message",
    rule: "Only messages whose order is free, and that Cairn stores for certain, are packed.",
    file: "client/src/coordinator/packer.ts",
    find: "value === undefined || PLAIN_FIELDS.has(name)",
    replace: "true",
  },
];

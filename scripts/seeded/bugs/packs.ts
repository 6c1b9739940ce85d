import type { Bug } from "../bug.ts";

const unpack = "shared/broker/transactions/unpack.ts";
const repair = "shared/broker/restore/repair-packs.ts";

export const packs: readonly Bug[] = [
  {
    name: "pack-below-level",
    rule: "No pack is stored while older code may use the store.",
    file: "shared/broker/transactions/pack.ts",
    find: "return level < PACKS_LEVEL ?",
    replace: "return level < 0 ?",
  },
  {
    name: "pack-rolled-back-whole",
    rule: "A pack can only be committed whole: a rollback would end parts that their database has committed.",
    file: "shared/broker/transactions/verbs.ts",
    find: "const decision = isBarred ?",
    replace: "const decision = isBarred && !branch ?",
  },
  {
    name: "pack-parts-not-hashed",
    rule: "A repeated prepare is the same pack, or is refused.",
    file: "shared/api/requests/branches.ts",
    find: ", ...(parts ?? [])]",
    replace: "]",
  },
  {
    name: "pack-part-xid-is-free",
    rule: "Only an unpack creates a branch with the xid of a part.",
    file: "shared/domain/pack.ts",
    find: "packOf(xid) && refuse(",
    replace: 'xid === "" ? undefined : undefined && refuse(',
  },
  {
    name: "pack-part-forgets-commit",
    rule: "After a whole commit, each part has that outcome.",
    file: "shared/broker/transactions/stored.ts",
    find: 'return whole?.outcome === "committed" ? whole : undefined;',
    replace: "return undefined;",
  },
  {
    name: "pack-unpacked-after-commit",
    rule: "Of an unpack and a whole commit, only one succeeds.",
    file: unpack,
    find: "const deletion = deleteBranch(pack);",
    replace: "const deletion = { ...deleteBranch(pack), require: [] };",
  },
  {
    name: "pack-prepared-after-unpack",
    rule: "A late prepare doesn't bring back a pack that was unpacked.",
    file: unpack,
    find: "putUnpacked(pack, context.now()),",
    replace: "",
  },
  {
    name: "pack-loser-keeps-chunks",
    rule: "An unpack that has lost a race deletes its copies of the bodies.",
    file: unpack,
    find: "else await deletePayloads(",
    replace: "else if (isDone) await deletePayloads(",
  },
  {
    name: "pack-part-in-own-shard",
    rule: "A listing finds each part, whenever its pack is unpacked.",
    file: "shared/records/keys.ts",
    find: "shardOf(packOf(xid) ?? xid)",
    replace: "shardOf(xid)",
  },
  {
    name: "pack-cursor-skips-parts",
    rule: "A page that ends inside a pack is continued inside it.",
    file: "shared/broker/transactions/list.ts",
    find: "{ after: withPack(after) }",
    replace: "{ after }",
  },
  {
    name: "pack-too-large-to-unpack",
    rule: "The unpack of each pack fits the journal of a store with replicas.",
    file: "shared/broker/transactions/pack.ts",
    find: "return bytes <= JOURNAL_BYTES ? parts : undefined;",
    replace: "return parts;",
  },
  {
    name: "pack-repaired-as-one-branch",
    rule: "A repair doesn't take the commit of one part for that of its pack.",
    file: repair,
    find: "if (this.#isCommittedWhole(incarnation, stored, outcome)) return;",
    replace: "if (stored || this.#isCommittedWhole(incarnation, stored, outcome)) return;",
  },
  {
    name: "pack-repair-keeps-half-part",
    rule: "A repair rolls back a part whose bodies are missing.",
    file: "shared/broker/restore/repair.ts",
    find: "await packs.rollBackIncomplete();",
    replace: "",
  },
  {
    name: "pack-repair-keeps-unknown-part",
    rule: "A repair releases the message of a part whose other work is unknown.",
    file: repair,
    find: "isLost[i] ? indexesHeldBy(moved, part.incarnation) : []",
    replace: "[]",
  },
];

import type { Bug } from "../bug.ts";

/** A full disk, restores and replicas. */
export const disk: readonly Bug[] = [
  {
    name: "disk-group-stuck",
    rule: "A group of the command queue goes on after a write that failed.",
    file: "shared/transport/sqlite.ts",
    find: "this.release({ group });",
    replace: "",
  },
  {
    name: "disk-uses-up-deliveries",
    rule: "A full disk does not use up the deliveries of a command.",
    file: "shared/transport/sqlite.ts",
    find: "this.#excused.add(number);",
    replace: "",
  },
  {
    name: "restore-keeps-open-branches",
    rule: "After a restore, a branch that was not prepared can't commit.",
    file: "shared/broker/restore/end-open-work.ts",
    find: 'branch?.state.name === "open"',
    replace: 'branch?.state.name === "open" && branch.associations.length > 0',
  },
  {
    name: "repair-keeps-open-branches",
    rule: "After the repair of a restored table, a branch that was not prepared can't commit.",
    file: "shared/broker/restore/repair.ts",
    find: "...(await endOpenWork(store, now())),",
    replace: "...{ sessionsEnded: 0, branchesRolledBack: 0, branchesPrepared: 0 },",
  },
  {
    name: "join-keeps-wrong-copies",
    rule: "A join corrects the copy of a record that was changed without a version.",
    file: "shared/broker/cluster/supersede.ts",
    find: "versionOf(record) > known ||",
    replace: "versionOf(record) >= known ||",
  },
];

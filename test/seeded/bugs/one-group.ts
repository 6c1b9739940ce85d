import type { Bug } from "../bug.ts";

const CLAIM = "shared/broker/queues/receive/claim.ts";
const GROUPS = "shared/broker/queues/receive/groups.ts";
const IN_ORDER = "shared/broker/queues/receive/in-order.ts";
const EARLY = "shared/broker/queues/receive/early-search.ts";

/** Consumers that race for one group, and the search that runs beside an accept. */
export const oneGroup: readonly Bug[] = [
  {
    name: "race-for-group-makes-list",
    rule: "A race for one group makes no pick list.",
    file: IN_ORDER,
    find: " - withGroup.length + new Set(withGroup).size",
    replace: "",
  },
  {
    name: "race-counts-ungrouped-once",
    rule: "Each message without a group counts towards a pick list.",
    file: IN_ORDER,
    find: "groupsOfMessages.length - withGroup.length + new Set(withGroup).size",
    replace: "new Set(groupsOfMessages).size",
  },
  {
    name: "race-loser-repeats",
    rule: "A lease that another one of its group has cancelled is not repeated.",
    file: GROUPS,
    find: "{ ...ofGroup, reloadsOnConflict: true }",
    replace: "ofGroup",
  },
  {
    name: "race-loser-takes-next",
    rule: "The loser of a race takes no later message of the group.",
    file: CLAIM,
    find: "blocksGroup: blocksGroup || batch !== undefined",
    replace: "blocksGroup: batch !== undefined",
  },
  {
    name: "race-loses-pick",
    rule: "After both racers were cancelled, a listed message does not wait for the next list.",
    file: GROUPS,
    find: "mayGiveWay && ",
    replace: "",
  },
  {
    name: "race-without-rival",
    rule: "A change of other messages is no lost race.",
    file: CLAIM,
    find: "if (isOvertaken(plan, next))",
    replace: "if (next?.version !== plan.batch.version)",
  },
  {
    name: "race-needs-all-taken",
    rule: "A race is lost if one wanted message was taken, so a crowd is noticed.",
    file: CLAIM,
    find: "...expired.settled].some(",
    replace: "...expired.settled].every(",
  },
  {
    name: "race-misses-new-lease",
    rule: "A race for a message whose lease had ended is lost, too.",
    file: CLAIM,
    find: "current?.states[index], batch.states[index])",
    replace: "current?.states[index]?.state, batch.states[index]?.state)",
  },
  {
    name: "early-search-writes-at-once",
    rule: "An early search leases only after the accept has deleted its batch.",
    file: EARLY,
    find: "afterDeletion(() => store.commit(writes))",
    replace: "store.commit(writes)",
  },
  {
    name: "early-search-ignores-outcome",
    rule: "An early search is dropped if the accept has lost its lease.",
    file: EARLY,
    find: 'all.every((outcome) => outcome === "ok") && ',
    replace: "",
  },
  {
    name: "early-search-after-partial-accept",
    rule: "An early search is dropped if the accept has lost any of its leases.",
    file: EARLY,
    find: 'all.every((outcome) => outcome === "ok")',
    replace: 'all.includes("ok")',
  },
  {
    name: "early-search-ignores-failure",
    rule: "An early search is dropped if the accept fails.",
    file: EARLY,
    find: "() => false,",
    replace: "() => true,",
  },
  {
    name: "early-search-hides-rest",
    rule: "An early search hides only a batch that the accept empties.",
    file: EARLY,
    find: "unsettledCount(batch) === deliveries.length",
    replace: "true",
  },
  {
    name: "early-search-outlasts-slow-accept",
    rule: "An early search is dropped after a slow accept.",
    file: EARLY,
    find: " && context.now() < untilMs",
    replace: "",
  },
  {
    name: "early-search-misses-mark",
    rule: "With a pick list, an empty early search is repeated after the accept's mark.",
    file: EARLY,
    find: "isEmpty && mayHaveList",
    replace: "false",
  },
  {
    name: "early-search-teaches-outline",
    rule: "An outline learns nothing from an accept that may still fail.",
    file: EARLY,
    find: "queues.outlines.find(batch) === undefined",
    replace: "true",
  },
];

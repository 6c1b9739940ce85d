import type { Bug } from "../bug.ts";

/** Pick lists that save the search from the beginning of a partition. */
export const quiet: readonly Bug[] = [
  {
    name: "quiet-ignores-watched",
    rule: "A quiet list ends when a leased or held message before its end changes.",
    file: "shared/broker/queues/receive/quiet-list.ts",
    find: "waiting.length === positions.length",
    replace: "waiting.length >= 0",
  },
  {
    name: "quiet-ignores-delays",
    rule: "A quiet list ends with the earliest delay before its end.",
    file: "shared/broker/queues/receive/quiet-list.ts",
    find: "Math.min(this.untilMs, untilMs)",
    replace: "this.untilMs",
  },
  {
    name: "quiet-ignores-spans",
    rule: "That also holds for the delays that the delay index skips.",
    file: "shared/broker/queues/receive/quiet-list.ts",
    find: ", reader.skipsUntilMs",
    replace: "",
  },
  {
    name: "quiet-ignores-index",
    rule: "A quiet list ends when an operator ends or purges a delay.",
    file: "shared/broker/queues/receive/quiet-list.ts",
    find: "quiet.indexId !== reader.indexId",
    replace: "false",
  },
  {
    name: "quiet-ignores-max-deliveries",
    rule: "A quiet list ends when `maxDeliveries` changes.",
    file: "shared/broker/queues/receive/quiet-list.ts",
    find: "quiet.maxDeliveries !== reader.queue.settings.maxDeliveries",
    replace: "false",
  },
  {
    name: "quiet-too-early",
    rule: "No list is quiet while an ordinary enqueue may still fill a position before its end.",
    file: "shared/broker/queues/receive/quiet-list.ts",
    find: " + GAPS_SETTLE_MS <= ",
    replace: " <= ",
  },
  {
    name: "quiet-despite-slow-enqueue",
    rule: "A search during which a slow enqueue has come makes no quiet list.",
    file: "shared/records/pick-list.ts",
    find: "listItem(list), ...isUndisturbed(old)",
    replace: 'listItem(list), hasValue("id", old.id)',
  },
];

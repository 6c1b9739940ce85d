import type { Bug } from "../bug.ts";

/** The turns of retries, groups and priorities. */
export const order: readonly Bug[] = [
  {
    name: "retries-keep-the-front",
    rule: "A job that has paused doesn't starve others.",
    file: "shared/broker/messages/backlog/due-retries.ts",
    find: "hintsOf(context).servedUntil.get(this.#pk) ?? beganAtMs",
    replace: "beganAtMs",
  },
  {
    name: "group-named-as-key-is-none",
    guarantee: 7,
    rule: "A group waits for its failed job, even if that job's key is the group's name.",
    file: "shared/domain/message.ts",
    find: "(group !== key || groupNamed === true)",
    replace: "group !== key",
  },
  {
    name: "python-ignores-priority",
    rule: "A priority works or is refused.",
    file: "python/cairn/_priorities.py",
    find: "if lanes is None and creates_queue:",
    replace: "if False:",
  },
];

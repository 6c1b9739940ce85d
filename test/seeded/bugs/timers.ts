import type { Bug } from "../bug.ts";

export const timers: readonly Bug[] = [
  {
    name: "timer-ignores-hold",
    rule: "No other call changes a key that a prepared branch holds.",
    file: "shared/broker/timers/plan.ts",
    find: "if (hold === undefined) continue;",
    replace: "continue;",
  },
  {
    name: "timer-key-below-its-level",
    rule: "No timer is stored that a version which may use the store would not fire.",
    file: "shared/broker/timers/plan.ts",
    find: "require(context, ANY_KEY_LEVEL,",
    replace: "require(context, TIMERS_LEVEL,",
  },
  {
    name: "timer-waiter-sees-own-record",
    rule: "A transaction that waits for a key doesn't take an uncommitted record of its own outer transaction for a commit.",
    file: "client/src/databases/postgres/commit-records.ts",
    find: '"txid_current_if_assigned() is distinct from $2::text::bigint"',
    replace: '"true"',
  },
  {
    name: "timer-cancel-forgets-answer",
    rule: "A repeated cancel gives the first one's result, and leaves a newer timer alone.",
    file: "shared/broker/timers/change.ts",
    find: "return (await store(context, planned, remembered)) ?",
    replace: "return (await store(context, planned, [])) ?",
  },
  {
    name: "timer-fires-after-change",
    rule: "A timer fires only if it is unchanged since the job read it.",
    file: "shared/records/timer.ts",
    find: "remove(unchanged.key, ...unchanged.require)",
    replace: "remove(unchanged.key)",
  },
  {
    name: "timer-cron-declared-again",
    rule: "Declaring a schedule again keeps its due time.",
    file: "shared/broker/timers/plan.ts",
    find: "if (!isSameSchedule) return after;",
    replace: "if (!isSameSchedule || after) return after;",
  },
  {
    name: "timer-slow-clock-repeats",
    rule: "A process whose clock is seconds behind doesn't bring back an occurrence that has fired.",
    file: "shared/broker/timers/cron.ts",
    find: "const latestMs = nowMs + CRON_SKEW_MS;",
    replace: "const latestMs = nowMs;",
  },
  {
    name: "timer-past-clock-fires",
    rule: "A start with a clock in the past doesn't make a cron timer fire when the clock is corrected.",
    file: "shared/broker/timers/fire.ts",
    find: "? formerMs : dueAtMs;",
    replace: "? dueAtMs : dueAtMs;",
  },
  {
    name: "cron-fires-on-excluded-day",
    rule: "A stored timer doesn't fire on a day that its expression excludes.",
    file: "shared/broker/timers/fire.ts",
    find: "onMatchingDay(before.timer)",
    replace: "before.timer",
  },
];

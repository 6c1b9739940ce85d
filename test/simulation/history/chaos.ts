/** The simulation's strategy: steps in random order, some of them held for seconds, and some with a fault. */
import { setTimeout as sleep } from "node:timers/promises";
import { type Fault, type FaultName, faultPairs, faults, isWrite, type PairName } from "../scheduler/faults.ts";
import type { Scheduler, Step, Strategy } from "../scheduler/scheduler.ts";
import type { Chance } from "./random.ts";
import { type Reach, remedies } from "./reached.ts";

/** A refused request has no second copy: only the SDK makes copies, and only of attempts without a response. */
const repeatedSuccess: Fault = {
  appliesTo: isWrite,
  async attempt({ send, sendLate }) {
    const response = await send();
    sendLate();
    return response;
  },
};

/** The SDK's retries hide most other faults from the handlers. */
const SEVERE = ["stopped before it", "stopped after it", "every response lost", "5xx every time"] as const;
const PAIRS = Object.keys(faultPairs) as [PairName, ...PairName[]];

/**
 * Each run has its own few faults. With all at once, each would be rare, or no work would get far. Without `hasSecondFaults`, no
 * random number is drawn for those.
 */
export const chaos = (scheduler: Scheduler, chance: Chance, reach: Reach, hasSecondFaults = false): Strategy => {
  const names = (Object.keys(faults) as FaultName[]).filter(() => chance.isOneIn(3));
  const faultOneIn = chance.of([5, 15, 60]);
  const holdOneIn = chance.of([15, 60, 500]);
  const takesMs = chance.of([1, 1, 4]);
  const heldUntilMs = new WeakMap<Step, number>();
  let hasFrozen = false;

  const anyPauseMs = (): number => chance.whole(1, chance.of([30, 30, 300, 300, 4_000]));

  const isDue = (step: Step): boolean => {
    if (!heldUntilMs.has(step)) {
      const ms = step.isLate || chance.isOneIn(holdOneIn) ? anyPauseMs() : 0;
      heldUntilMs.set(step, scheduler.nowMs + ms);
      if (ms > 0) scheduler.after(ms, () => {});
      if (ms > 1_000) reach("a call held for seconds");
    }
    return (heldUntilMs.get(step) ?? 0) <= scheduler.nowMs;
  };

  /** Either the step handles an earlier fault, or it gets a pair. */
  const secondFaultFor = (step: Step): Fault | undefined => {
    if (step.isLate || !isWrite(step)) return undefined;
    const remedy = remedies.find((name) => name === step.actor);
    if (!chance.isOneIn(remedy === undefined ? 10 : 3)) return undefined;
    if (remedy !== undefined) {
      reach(`a fault during ${remedy}`);
      return faults[chance.of(SEVERE)];
    }
    const name = chance.of(PAIRS);
    return withReport(faultPairs[name], () => reach(name));
  };

  const faultFor = (step: Step, ready: readonly Step[]): Fault | undefined => {
    // Most steps are reads, but a fault of a write can do more harm.
    if (step.isLate || !chance.isOneIn(isWrite(step) ? faultOneIn : 2 * faultOneIn)) return undefined;
    const possible = names.filter((name) => faults[name].appliesTo(step));
    const name = possible[chance.whole(0, possible.length - 1)];
    if (name === undefined) return undefined;
    if (name.includes("frozen")) {
      // No function outlives two freezes, and no request stays in the network during one.
      if (hasFrozen || !chance.isOneIn(10) || ready.some(({ isLate }) => isLate)) return undefined;
      hasFrozen = true;
    }
    reach(name);
    const fault = name === "succeeds, and arrives again late" ? repeatedSuccess : faults[name];
    // The SDK notices a lost response only after seconds, in which others go on.
    return { ...fault, attempt: (attempt) => fault.attempt(attempt).finally(() => sleep(anyPauseMs())) };
  };

  return (ready) => {
    const due = ready.filter(isDue);
    const step = due[chance.whole(0, due.length - 1)];
    return step && { step, fault: (hasSecondFaults && secondFaultFor(step)) || faultFor(step, ready), takesMs };
  };
};

/** Calls `report` when the second fault strikes. An invocation may end before that. */
const withReport = ({ second, ...first }: Fault, report: () => void): Fault => {
  if (second === undefined) return first;
  let attempts = 0;
  const attempt: Fault["attempt"] = (one) => {
    if (attempts++ === 0) report();
    return second.fault.attempt(one);
  };
  return { ...first, second: { ...second, fault: { ...second.fault, attempt } } };
};

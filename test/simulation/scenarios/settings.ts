/** Settings of a run, from the environment. `README.md` in this folder explains them. */
import { fnv1a } from "../../../shared/domain/name.ts";
import { isFull } from "../../support/suite/size.ts";

const { CRASH, INTERLEAVINGS, OPERATION = "", FAULT = "", SCHEDULE, SEED } = process.env;

export const isEachFault: boolean = CRASH === "each";
export const isEachOrder: boolean = INTERLEAVINGS === "all";

/** A named scenario or fault gets all of its cases. So the command that a failure prints repeats it. */
export const isSample: boolean = !(isFull || CRASH || isEachOrder || OPERATION || FAULT);

export const only = { scenario: OPERATION, fault: FAULT, schedule: SCHEDULE } as const;

/** A new seed is the same in all files of a run, which have one parent process. */
export const seed: number = Number(
  SEED ?? (CRASH === "all" || isEachFault || isEachOrder ? fnv1a(`run ${process.ppid}`) : 1),
);

/** The variables that give the same cases again. */
export const again: string = `SEED=${seed}${isEachFault ? " CRASH=each" : ""}`;

/** Building blocks for the steps of a history. */
import * as fc from "fast-check";
import { checkCohorts } from "./cohort-checks.ts";
import type { Who, World } from "./world.ts";

/** A step. Details such as the delivery or the epoch depend on the state of the run. */
export type Step = (w: World) => Promise<void>;

/** Adapts a step to fast-check. */
export class Command implements fc.AsyncCommand<World, World> {
  readonly #name: string;
  readonly #step: Step;
  readonly #isWorthIt: (w: World) => boolean;

  constructor(name: string, step: Step, isWorthIt: (w: World) => boolean) {
    this.#name = name;
    this.#step = step;
    this.#isWorthIt = isWorthIt;
  }

  check(w: World): boolean {
    return this.#isWorthIt(w);
  }

  async run(w: World): Promise<void> {
    await this.#step(w);
    await w.removeStuck();
    await checkCohorts(w);
  }

  toString(): string {
    return this.#name;
  }
}

/** Generates steps of one kind with random parameters. `isWorthIt` omits steps that would only be refused. */
export const steps = <P extends object>(
  name: string,
  parameters: { [K in keyof P]: fc.Arbitrary<P[K]> },
  step: (w: World, p: P) => Promise<void>,
  isWorthIt: (w: World, p: NoInfer<P>) => boolean = () => true,
): fc.Arbitrary<Command> =>
  fc.record(parameters).map(
    (p) =>
      new Command(
        `${name} ${JSON.stringify(p)}`,
        (w) => step(w, p as P),
        (w) => isWorthIt(w, p as P),
      ),
  );

/** Prefers steps on existing branches, but allows some on missing ones. */
export const onBranch = (
  w: World,
  { branch, at, isBlind = false }: { branch: number; at: number; isBlind?: boolean },
): boolean =>
  isBlind || w.broker.branches.has(w.xids[branch] ?? "") || (at === 1 && w.broker.outcomes.has(w.xids[branch] ?? ""));

export const hasGiven = (w: World): boolean => w.given.length > 0;

/** Session numbers. The third session is rarely used. */
const session = fc.oneof({ weight: 9, arbitrary: fc.nat(1) }, { weight: 1, arbitrary: fc.constant(2) });

export const someone: fc.Arbitrary<Who> = fc.oneof(
  { weight: 4, arbitrary: fc.constant<Who>("nobody") },
  { weight: 5, arbitrary: session.map((session): Who => ({ session, isOld: false })) },
  { weight: 1, arbitrary: session.map((session): Who => ({ session, isOld: true })) },
);

/** For calls in a branch: mostly a session that may work there. */
export const worker: fc.Arbitrary<Who> = fc.oneof(
  { weight: 8, arbitrary: fc.constant<Who>("worker") },
  { weight: 1, arbitrary: someone },
);

export const member: fc.Arbitrary<Who> = fc.oneof(
  { weight: 12, arbitrary: session.map((session): Who => ({ session, isOld: false })) },
  { weight: 1, arbitrary: someone },
);

/** The session whose command the call becomes. Most calls are executed immediately instead. */
export const later: fc.Arbitrary<Who> = fc.oneof(
  { weight: 3, arbitrary: fc.constant<Who>("nobody") },
  { weight: 2, arbitrary: member },
);

/** Whether a session's call becomes a command. */
export const isLater = fc.nat(2).map((n) => n === 2);

/** One of the two processes. */
export const process = fc.nat(1);
/** Queue numbers. The dead-letter queues, 3 and 4, are used less often. */
export const queue = fc.oneof(
  { weight: 6, arbitrary: fc.nat(2) },
  { weight: 1, arbitrary: fc.integer({ min: 3, max: 4 }) },
);
/** Exchange numbers: three exchanges of the run, and a predefined one. */
export const exchange = fc.nat(3);
export const bindingKeys = fc.constantFrom("", "a", "a.b", "b", "*", "a.*", "#", "a.#", "#.b", "*.b.#", "#.#");
export const routingKeys = fc.constantFrom("", "a", "a", "a.b", "a.b", "b", "a.b.c", "b.b", "#");
/** Branch numbers. The first is used most often. */
export const branch = fc.oneof({ weight: 3, arbitrary: fc.constant(0) }, { weight: 1, arbitrary: fc.nat(2) });
export const isBlind = fc.integer({ min: 0, max: 9 }).map((n) => n === 9);
export const rarely = fc.integer({ min: 0, max: 7 }).map((n) => n === 7);

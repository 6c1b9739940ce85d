/** Random programs for one transaction. The same seed gives the same program. */
import { randomFrom } from "../../simulation/scheduler/random.ts";

export interface Send {
  readonly kind: "send";
  readonly item: string;
  readonly form: "plain" | "group" | "key" | "asynchronous schema" | "timer";
  /** Where its INSERT stands. Unless both begin at once, other statements may come between them. */
  readonly twin: "before" | "before a pause" | "after" | "at once";
}

export interface Nested {
  /** A nested transaction of the ORM, or savepoint statements. */
  readonly kind: "nested" | "savepoint";
  readonly steps: readonly Step[];
  readonly end: "success" | "throw" | "failed statement";
}

export type Step =
  | Send
  | Nested
  /** The steps run while a cursor is open, so their statements can't be awaited. */
  | { readonly kind: "cursor"; readonly steps: readonly Step[] }
  | { readonly kind: "branches"; readonly branches: readonly (readonly Step[])[] }
  /** Sends that begin at once, with one INSERT for all. */
  | { readonly kind: "burst"; readonly items: readonly string[] }
  | { readonly kind: "late answers" | "blocked thread" | "call" | "early commit" };

export interface Program {
  readonly steps: readonly Step[];
  readonly throws: boolean;
}

const sendOf = (item: string): Send => ({ kind: "send", item, form: "group", twin: "before" });

/** The INSERT comes first, so that only the send's own statement meets the pause. */
const slowSendOf = (item: string): Send => ({ ...sendOf(item), twin: "before a pause" });

/** These run whatever the seeds give. */
export const onceFailed: Record<string, Program> = {
  "a slow send before a savepoint": {
    steps: [slowSendOf("order"), { kind: "nested", steps: [{ ...sendOf("gift"), twin: "after" }], end: "throw" }],
    throws: false,
  },
  "a slow send before a rollback": {
    steps: [
      { kind: "nested", steps: [slowSendOf("sample")], end: "throw" },
      { ...sendOf("bill"), twin: "after" },
    ],
    throws: false,
  },
};

interface Place {
  readonly depth: number;
  readonly isConcurrent?: boolean;
  readonly isInCursor?: boolean;
}

/** `mayCommit`: the database has statements that commit without saying so. */
export function programOf(seed: number, mayCommit: boolean): Program {
  const random = randomFrom(seed);
  const pick = <const T>(...choices: T[]) => choices[Math.floor(random() * choices.length)] as T;
  const some = <T>(least: number, most: number, make: () => T) =>
    Array.from({ length: least + Math.floor(random() * (most - least + 1)) }, make);
  let items = 0;
  const newItem = () => `${seed}-${++items}`;
  // An early commit can't include timers, because they need a prepare.
  const commits = mayCommit && random() < 0.4;

  const send = ({ isConcurrent, isInCursor }: Place): Send => {
    const isAlone = !isConcurrent && !isInCursor;
    const form = pick("plain", "group", "key", commits ? "group" : "timer", isAlone ? "asynchronous schema" : "plain");
    return { kind: "send", item: newItem(), form, twin: isAlone ? pick("before", "after", "at once") : "at once" };
  };

  const step = (place: Place): Step[] => {
    const [chance, inner] = [random(), { ...place, depth: place.depth + 1 }];
    if (chance < 0.35 || place.depth === 3) return [send(place)];
    if (place.isInCursor) return [{ kind: "savepoint", steps: steps(inner), end: pick("success", "throw") }];
    if (chance < 0.7) {
      const end = pick("success", "success", "throw", "failed statement");
      return [{ kind: pick("nested", "nested", "savepoint"), steps: steps(inner), end }];
    }
    // A pause matters most if a send follows it.
    if (chance < 0.82) return [{ kind: random() < 0.2 ? "blocked thread" : "late answers" }, send(place)];
    if (chance < 0.87) return [{ kind: "burst", items: some(2, 5, newItem) }];
    if (place.isConcurrent) return [send(place)];
    if (chance < 0.93) return [{ kind: "cursor", steps: steps({ ...inner, isInCursor: true }) }];
    return [{ kind: "branches", branches: some(2, 3, () => steps({ ...inner, isConcurrent: true })) }];
  };

  const call = ({ isInCursor }: Place): Step[] =>
    mayCommit && !isInCursor && random() < 0.25 ? [{ kind: commits && random() < 0.4 ? "early commit" : "call" }] : [];
  const steps = (place: Place, least = 1, most = 3): Step[] =>
    some(least, most, () => [...step(place), ...call(place)]).flat();

  // Now and then, more sends come first than the client has settings for marks.
  const many = random() < 0.1 ? some(30, 34, () => send({ depth: 0 })) : [];
  return { steps: [...many, ...steps({ depth: 0 }, 3, 6)], throws: random() < 0.05 };
}

/** The items that the steps must commit. Undefined if that depends on a race, or on an early commit. */
export function itemsOf(steps: readonly Step[]): readonly string[] | undefined {
  const parts = steps.map((step) => {
    if (step.kind === "branches" || step.kind === "early commit") return undefined;
    if (step.kind === "send") return [step.item];
    if (step.kind === "burst") return step.items;
    const inner = "steps" in step ? itemsOf(step.steps) : [];
    return inner && "end" in step && step.end !== "success" ? [] : inner;
  });
  return parts.includes(undefined) ? undefined : parts.flatMap((items) => items ?? []);
}

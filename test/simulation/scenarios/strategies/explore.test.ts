// tags: slow
import { describe, expect, test } from "vitest";
import { randomFrom } from "../../scheduler/random.ts";
import { atRandom, explore, following, type Run, type Step } from "./explore.ts";
import type { Footprint } from "./footprint.ts";

/** A step of a toy program: it changes the shared memory or the program's own values. */
interface Toy {
  readonly touches: Footprint;
  readonly act: (memory: Map<string, number>, own: Map<string, number>) => void;
}

/** Steps in sequence; those of one list are ready at the same time. */
type Program = readonly (readonly Toy[])[];

const read = (name: string): Toy => ({
  touches: [{ pk: name, sk: "", isWritten: false }],
  act: (memory, own) => own.set(name, memory.get(name) ?? 0),
});

const write = (name: string, value: (own: Map<string, number>) => number): Toy => ({
  touches: [{ pk: name, sk: "", isWritten: true }],
  act: (memory, own) => memory.set(name, value(own)),
});

const addOne = (name: string): Program => [[read(name)], [write(name, (own) => (own.get(name) ?? 0) + 1)]];

/** Runs programs on a memory of zeros, and records the final values. */
const toyRun = (programs: Readonly<Record<string, Program>>, ends: Set<string>): Run => {
  return async (choose) => {
    const memory = new Map<string, number>();
    const actors = Object.entries(programs).map(([name, program]) => new Actor(name, program));
    for (;;) {
      const open = actors.flatMap((actor) => actor.open());
      if (open.length === 0) break;
      const chosen = choose(open);
      actors.find(({ name }) => name === chosen.actor)?.take(chosen, memory);
    }
    const owns = actors.map(({ own }) => JSON.stringify([...own].toSorted()));
    ends.add(JSON.stringify([...memory].toSorted()) + owns.join());
  };
};

class Actor {
  readonly name: string;
  readonly own = new Map<string, number>();
  readonly #program: Program;
  #at = 0;
  #begun = 0;
  #ready: { readonly index: number; readonly toy: Toy }[] = [];

  constructor(name: string, program: Program) {
    this.name = name;
    this.#program = program;
    this.#begin();
  }

  open(): readonly Step[] {
    return this.#ready.map(({ index, toy }) => ({ actor: this.name, index, touches: toy.touches }));
  }

  take(step: Step, memory: Map<string, number>): void {
    const ready = this.#ready.find(({ index }) => index === step.index);
    ready?.toy.act(memory, this.own);
    this.#ready = this.#ready.filter((one) => one !== ready);
    if (this.#ready.length === 0) this.#begin();
  }

  #begin(): void {
    const toys = this.#program[this.#at] ?? [];
    this.#at += 1;
    this.#ready = toys.map((toy) => ({ index: this.#begun++, toy }));
  }
}

/** Runs every order, including equivalent ones. */
const everyOrder = async (run: Run): Promise<number> => {
  let plan: { readonly width: number; at: number }[] = [];
  let runs = 0;
  for (;;) {
    let depth = 0;
    await run((open) => {
      const point = plan[depth] ?? { width: open.length, at: 0 };
      plan[depth] = point;
      depth += 1;
      const step = open[point.at];
      if (step === undefined) throw new Error("no such step");
      return step;
    });
    runs += 1;
    plan = plan.slice(0, plan.findLastIndex(({ at, width }) => at + 1 < width) + 1);
    const last = plan.at(-1);
    if (last === undefined) return runs;
    last.at += 1;
  }
};

const x2 = (own: Map<string, number>) => 2 * (own.get("x") ?? 0);

const programs: Readonly<Record<string, Readonly<Record<string, Program>>>> = {
  "two increments": { a: addOne("x"), b: addOne("x") },
  "three increments": { a: addOne("x"), b: addOne("x"), c: addOne("x") },
  "nothing shared": { a: [...addOne("x"), ...addOne("x")], b: [...addOne("y"), ...addOne("y")] },
  "one program reads two records and another writes them": {
    a: [[read("x")], [read("y")]],
    b: [[write("x", () => 1)], [write("y", () => 1)]],
  },
  "concurrent reads, with a write in between": {
    a: [[read("x"), read("y")], [write("z", (own) => (own.get("x") ?? 0) + 10 * (own.get("y") ?? 0))]],
    b: [[write("y", () => 1)], [write("x", () => 1)], [read("z")]],
  },
  "two concurrent writes of one record": {
    a: [[write("x", () => 1), write("x", () => 2)], [read("x")]],
    b: addOne("x"),
  },
  "many shards, one of them shared": {
    a: [..."12345678".split("").map((shard) => [read(shard)]), [write("x", (own) => own.get("4") ?? 0)]],
    b: [[read("x")], [write("4", (own) => 1 + (own.get("x") ?? 0))], [read("x")]],
  },
  "a step that touches everything": {
    a: [...addOne("x"), ...addOne("y")],
    b: [[{ touches: "everything", act: (memory) => memory.set("x", 7) }], [read("y")]],
  },
  "three programs that each read what another writes": {
    a: [[write("x", () => 1)], [read("z")]],
    b: [[read("x")], [write("y", x2)]],
    c: [[read("y")], [write("z", (own) => own.get("y") ?? 0)]],
  },
};

describe("the search for all orders", () => {
  test.for(Object.entries(programs))("finds the results of all orders: %s", async ([, given]) => {
    const [every, found] = [new Set<string>(), new Set<string>()];
    const orders = await everyOrder(toyRun(given, every));
    const { schedules, isComplete } = await explore(toyRun(given, found));
    expect([...found].toSorted()).toEqual([...every].toSorted());
    expect(isComplete).toBe(true);
    expect(schedules).toBeLessThanOrEqual(orders);
  });

  test("runs one order if the programs share no record, and few if they share few", async () => {
    const schedules = async (name: string) => (await explore(toyRun(programs[name] ?? {}, new Set()))).schedules;
    expect(await schedules("nothing shared")).toBe(1);
    expect(await schedules("two increments")).toBe(4);
    // Two pairs of the 12 steps share a record: of 220 orders, four have different results.
    expect(await schedules("many shards, one of them shared")).toBeLessThanOrEqual(6);
  });

  test("stops at the maximum number of runs, and reports that it is incomplete", async () => {
    const { schedules, isComplete } = await explore(toyRun(programs["three increments"] ?? {}, new Set()), 3);
    expect({ schedules, isComplete }).toEqual({ schedules: 3, isComplete: false });
  });

  test("fails when a run does not follow the plan", async () => {
    let runs = 0;
    const moody: Run = (choose) => toyRun({ a: addOne("x"), b: runs++ === 0 ? addOne("x") : [] }, new Set())(choose);
    await expect(explore(moody)).rejects.toThrow("is not ready");
  });
});

test("the same seed samples the same orders, and another seed samples other orders", async () => {
  const endsOf = async (seed: number): Promise<readonly string[]> => {
    const [ends, choose] = [new Set<string>(), atRandom(randomFrom(seed))];
    for (let i = 0; i < 5; i++) await toyRun(programs["three increments"] ?? {}, ends)(choose);
    return [...ends];
  };
  expect(await endsOf(1)).toEqual(await endsOf(1));
  expect(await endsOf(1)).not.toEqual(await endsOf(2));
});

test("a schedule repeats a lost update", async () => {
  const ends = new Set<string>();
  await toyRun(programs["two increments"] ?? {}, ends)(following("a.0 b.0"));
  expect([...ends]).toEqual(['[["x",1]][["x",0]],[["x",0]]']);
});

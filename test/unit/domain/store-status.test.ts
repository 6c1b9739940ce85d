import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { COUNTER_MAX } from "../../../shared/domain/counter.ts";
import {
  changesSince,
  effectiveState,
  type Identified,
  identify,
  type StoreStatus,
} from "../../../shared/domain/store-status.ts";
import { candidates, manyCandidates, member, shutDown, status } from "./store-statuses.ts";

const choose = (statuses: Readonly<Record<string, StoreStatus>>): Identified => identify(candidates(statuses));
const far = COUNTER_MAX - 4n;

describe("worked cases", () => {
  it("the most changes since the same configuration change win", () => {
    expect(choose({ a: member(5n, 10n, 40n), b: member(5n, 35n, 50n), c: member(4n, 0n, 9999n) })).toEqual({
      outcome: "best",
      best: "a",
      verdicts: ["best", "fewer changes", "older configuration"],
    });
  });

  it("changes are counted across the wrap", () => {
    const a = member(5n, far, 10n);
    expect(changesSince(a)).toBe(15n);
    expect(choose({ a, b: member(5n, 100n, 110n) })).toMatchObject({ outcome: "best", best: "a" });
  });

  it("a later configuration change wins over any number of changes", () => {
    expect(choose({ b: member(6n, 0n, 1_000_000_000n), a: member(7n, 3n, 3n) })).toMatchObject({
      outcome: "best",
      best: "a",
    });
  });
});

describe("rule 1: no comparison", () => {
  it("between clusters", () => {
    const other = { clusterId: "d" };
    expect(choose({ b: member(5n, 0n, 1n), c: member(9n, 0n, 9n, other), a: member(4n, 0n, 1n), e: status() })).toEqual(
      {
        outcome: "not-comparable",
        because: "clusters",
        groups: [["a", "b"], ["c"]],
        verdicts: ["not comparable", "not comparable", "not comparable", "never in a cluster"],
      },
    );
  });

  it("between two sides of a split", () => {
    const stores = {
      a: member(5n, 0n, 1n, { configId: "x" }),
      b: member(5n, 0n, 90n, { configId: "y" }),
      c: member(5n, 0n, 2n, { configId: "x" }),
      d: status({ state: "empty" }),
    };
    expect(choose(stores)).toEqual({
      outcome: "not-comparable",
      because: "split",
      groups: [["a", "c"], ["b"]],
      verdicts: ["not comparable", "not comparable", "not comparable", "empty"],
    });
  });

  it("between two sides of a split, even if a third store has a later configuration", () => {
    const sides = { a: member(5n, 0n, 1n, { configId: "x" }), b: member(5n, 0n, 1n, { configId: "y" }) };
    expect(choose({ ...sides, c: member(6n, 0n, 0n) })).toMatchObject({
      because: "split",
      groups: [["a"], ["b"], ["c"]],
    });
  });

  it("between a configuration id and none", () => {
    expect(choose({ a: member(5n, 0n, 1n, { configId: null }), b: member(5n, 0n, 1n) })).toMatchObject({
      because: "split",
    });
  });

  it("if none is the latest", () => {
    const stores = { a: member(0n, 0n, 0n), b: member(3n << 61n, 0n, 0n), c: member(6n << 61n, 0n, 0n) };
    expect(choose(stores)).toMatchObject({
      outcome: "not-comparable",
      because: "circle",
      groups: [["a"], ["b"], ["c"]],
    });
  });
});

describe("the changes since the last configuration change", () => {
  it("are null if there was none", () => {
    expect(changesSince(status({ changeCounter: 9n }))).toBeNull();
    expect(changesSince(member(5n, 0n, 0n))).toBe(0n);
  });
});

describe("groups of stores", () => {
  it("are sorted by name", () => {
    const [ab, a, c] = [member(5n, 0n, 1n, { clusterId: "d" }), member(5n, 0n, 1n), member(5n, 0n, 1n)];
    const groups = [["a", "c"], ["ab"]];
    expect(choose({ ab, a, c })).toMatchObject({ groups });
    expect(choose({ a, c, ab })).toMatchObject({ groups });
  });
});

describe("rule 2: the latest configuration change", () => {
  it("is compared as a serial number", () => {
    expect(choose({ a: member(COUNTER_MAX, 0n, 900n), b: member(0n, 5n, 5n) })).toMatchObject({ best: "b" });
    expect(choose({ a: member(2n, 0n, 0n), b: member(far, 0n, 900n) })).toMatchObject({ best: "a" });
  });

  it("may be 0", () => {
    expect(choose({ a: member(0n, 0n, 1n), b: member(1n, 0n, 0n) })).toMatchObject({ best: "b" });
    expect(choose({ a: status({ changeCounter: 99n }), b: member(0n, 0n, 0n) })).toMatchObject({ best: "b" });
  });
});

describe("rule 3: the most changes since", () => {
  it("is compared as an unsigned number", () => {
    expect(choose({ a: member(5n, 1n, 0n), b: member(5n, 0n, 1n) })).toMatchObject({ best: "a" });
    expect(changesSince(member(5n, 1n, 0n))).toBe(COUNTER_MAX);
  });
});

describe("rule 4: a tie", () => {
  it("names all stores, and the first by id as the best", () => {
    const stores = { c: member(5n, 10n, 12n), a: member(5n, 0n, 2n), b: member(5n, 0n, 1n) };
    expect(choose(stores)).toEqual({
      outcome: "equal",
      best: "a",
      equal: ["a", "c"],
      verdicts: ["equal", "best", "fewer changes"],
    });
  });

  it("does not include the same store twice", () => {
    const twice = [...candidates({ a: member(5n, 0n, 2n) }), ...candidates({ a: member(5n, 0n, 2n) })];
    expect(identify(twice)).toEqual({ outcome: "best", best: "a", verdicts: ["best", "best"] });
  });
});

describe("rule 5: never in a cluster", () => {
  it("loses to every store that was", () => {
    const stores = { a: status({ changeCounter: 10n ** 9n }), b: member(1n, 0n, 0n), c: status({ state: "empty" }) };
    expect(choose(stores)).toEqual({ outcome: "best", best: "b", verdicts: ["never in a cluster", "best", "empty"] });
  });

  it("wins if there is no other", () => {
    for (const only of [status(), status({ state: "empty" }), member(5n, 0n, 1n), shutDown("S", status())]) {
      expect(choose({ a: only })).toEqual({ outcome: "best", best: "a", verdicts: ["best"] });
    }
  });

  it("wins over empty stores", () => {
    expect(choose({ a: status({ state: "empty" }), b: status() })).toEqual({
      outcome: "best",
      best: "b",
      verdicts: ["empty", "best"],
    });
  });

  it("and empty: all are equal", () => {
    const empty = status({ state: "empty" });
    expect(choose({ b: empty, a: empty })).toMatchObject({ outcome: "equal", best: "a", equal: ["a", "b"] });
  });

  it("cannot be compared with another such store, even with the same counter", () => {
    const stores = { b: status(), a: status(), e: status({ state: "empty" }) };
    expect(choose(stores)).toEqual({
      outcome: "not-comparable",
      because: "no-cluster",
      groups: [["a"], ["b"]],
      verdicts: ["not comparable", "not comparable", "empty"],
    });
  });
});

describe("a store that was read twice", () => {
  it("counts once if its counter is unchanged", () => {
    const [a] = candidates({ a: status({ changeCounter: 5n }) });
    const [later] = candidates({ a: status({ changeCounter: 6n }) });
    const [clean] = candidates({ a: shutDown("S", status({ changeCounter: 5n })) });
    const [other] = candidates({ b: shutDown("S", status({ changeCounter: 9n })) });
    if (!a || !later || !clean || !other) throw new Error("no candidates");
    expect(identify([a, clean])).toEqual({ outcome: "best", best: "a", verdicts: ["best", "best"] });
    expect(identify([a, later])).toMatchObject({ because: "no-cluster", groups: [["a"], ["a"]] });
    for (const order of [
      [a, clean, other],
      [other, a, clean],
      [a, other, clean],
    ])
      expect(identify(order)).toMatchObject({ outcome: "equal", best: "a", equal: ["a", "b"] });
  });

  it("is not recognized without an id", () => {
    const unnamed = (name: string) => ({ name, status: status({ storeId: null }) });
    expect(identify([unnamed("x"), unnamed("y")])).toMatchObject({ because: "no-cluster", groups: [["x"], ["y"]] });
  });
});

describe("an orderly shutdown", () => {
  it("makes its stores equal", () => {
    const stores = { a: shutDown("S", status({ changeCounter: 3n })), b: shutDown("S", status({ changeCounter: 5n })) };
    expect(choose(stores)).toMatchObject({ outcome: "equal", equal: ["a", "b"] });
    const members = {
      a: shutDown("S", member(5n, 10n, 40n)),
      b: shutDown("S", member(4n, 0n, 1n)),
      c: member(5n, 15n, 40n),
    };
    expect(choose(members)).toEqual({
      outcome: "equal",
      best: "a",
      equal: ["a", "b"],
      verdicts: ["best", "equal", "fewer changes"],
    });
  });

  it("makes only its own stores comparable", () => {
    const both = { a: shutDown("S", member(5n, 0n, 1n)), b: shutDown("S", member(5n, 0n, 1n, { configId: "y" })) };
    expect(choose(both)).toMatchObject({ outcome: "equal", equal: ["a", "b"] });
    expect(choose({ ...both, c: member(5n, 0n, 1n) })).toMatchObject({ outcome: "not-comparable", because: "split" });
  });

  it("is ignored once the counter has changed", () => {
    const a = { ...shutDown("S", status({ changeCounter: 3n })), changeCounter: 4n };
    expect(effectiveState(a)).toBe("dirty");
    expect(effectiveState(shutDown("S", status()))).toBe("clean");
    expect(choose({ a, b: shutDown("S", status()) })).toMatchObject({
      outcome: "not-comparable",
      groups: [["a"], ["b"]],
    });
  });

  it("is ignored if the store is dirty, or if the shutdown has no id", () => {
    const onwards: StoreStatus = { ...shutDown("S", status()), state: "dirty" };
    expect(choose({ a: onwards, b: shutDown("S", status()) })).toMatchObject({ groups: [["a"], ["b"]] });
    expect(effectiveState(status({ state: "clean", changeCounterAtShutdown: 0n }))).toBe("dirty");
    expect([onwards, status({ state: "empty" })].map(effectiveState)).toEqual(["dirty", "empty"]);
  });

  it("does not make stores of another shutdown equal", () => {
    expect(
      choose({ a: shutDown("S", status()), b: shutDown("S", status()), c: shutDown("T", status()) }),
    ).toMatchObject({
      outcome: "not-comparable",
      because: "no-cluster",
      groups: [["a", "b"], ["c"]],
    });
  });

  it("ranks its stores with the best of them", () => {
    const stores = {
      a: shutDown("S", member(5n, 0n, 9n)),
      b: shutDown("S", member(5n, 0n, 2n)),
      c: member(5n, 0n, 5n),
    };
    expect(choose(stores)).toMatchObject({ equal: ["a", "b"], verdicts: ["best", "equal", "fewer changes"] });
  });
});

describe("any stores", () => {
  it("are compared independently of their order", async () => {
    const shuffled = manyCandidates.chain((list) =>
      fc.tuple(fc.constant(list), fc.shuffledSubarray([...list], { minLength: list.length })),
    );
    await fc.assert(
      fc.property(shuffled, ([list, other]) => {
        const byName = (of: Identified, order: typeof list) =>
          Object.fromEntries(of.verdicts.map((verdict, i) => [order[i]?.name, verdict]));
        const [one, two] = [identify(list), identify(other)];
        expect({ ...two, verdicts: byName(two, other) }).toEqual({ ...one, verdicts: byName(one, list) });
      }),
      { numRuns: 1000 },
    );
  });

  it("each get a verdict, and together a best store or groups of candidates", async () => {
    await fc.assert(
      fc.property(manyCandidates, (list) => {
        const found = identify(list);
        expect(found.verdicts).toHaveLength(list.length);
        const named = (verdict: string) => list.filter((_, i) => found.verdicts[i] === verdict).map(({ name }) => name);
        if (found.outcome === "not-comparable") {
          expect(found.groups.flat().toSorted()).toEqual(named("not comparable").toSorted());
          expect(found.groups.length).toBeGreaterThan(1);
        } else {
          expect(named("best")).toEqual([found.best]);
          const equal = found.outcome === "equal" ? found.equal : [found.best];
          expect([...named("best"), ...named("equal")].toSorted()).toEqual(equal);
          expect(found.outcome === "equal").toBe(equal.length > 1);
        }
      }),
      { numRuns: 1000 },
    );
  });

  it("keep their best store when a losing one is removed", async () => {
    await fc.assert(
      fc.property(manyCandidates, (list) => {
        const found = identify(list);
        fc.pre(found.outcome !== "not-comparable");
        const loser = found.verdicts.findIndex((verdict) => verdict !== "best" && verdict !== "equal");
        fc.pre(loser >= 0);
        const rest = identify(list.filter((_, i) => i !== loser));
        expect(rest).toMatchObject({ outcome: found.outcome, best: found.best });
      }),
      { numRuns: 1000 },
    );
  });

  it("must be at least one", () => {
    expect(() => identify([])).toThrow("no store to choose from");
  });
});

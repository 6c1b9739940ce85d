import * as fc from "fast-check";
import { expect, it } from "vitest";
import { applyUpdates, meetsCondition } from "../../../shared/records/evaluate.ts";
import { MergedWrite } from "../../../shared/records/merged-write.ts";
import { check, type Item, type Path, put, remove, update, type Write } from "../../../shared/records/write.ts";
import { transactItemOf } from "../../../shared/store/requests.ts";

const key = { pk: "p", sk: "s" };
const numbers = [["a"], ["b"], ["h", "x"], ["h", "y"]] as const;
const small = fc.integer({ min: -1, max: 2 });
const path = fc.constantFrom<Path>(...numbers);
const condition = fc.oneof(
  fc.record({ is: fc.constantFrom("has", "lacks"), path: fc.constantFrom<Path>(...numbers, ["h"], ["pk"]) }),
  fc.record({ is: fc.constantFrom("equal", "at-least", "lacks-or-at-most"), path, value: small }),
);
const change = fc.oneof(
  fc.tuple(path, small).map((one) => ({ set: [one] })),
  fc.tuple(path, small).map((one) => ({ add: [one] })),
  path.map((one) => ({ remove: [one] })),
  fc.constant({ set: [[["h"], { x: 1 }]] } as const),
);
const write = fc
  .tuple(fc.option(change), fc.array(condition, { maxLength: 1 }))
  .map(([changed, terms]) => (changed ? update(key, changed, ...terms) : check(key, ...terms)));
const record = fc.record(
  { pk: fc.constant("p"), a: small, b: small, h: fc.record({ x: small, y: small }, { requiredKeys: [] }) },
  { requiredKeys: ["h"] },
);

/** Undefined if a condition has failed. */
const after = (item: Item | undefined, one: Write) => {
  if (item === undefined || !one.require.every((term) => meetsCondition(term, item))) return undefined;
  return one.kind === "update" ? applyUpdates({ ...item, ...key }, one.change) : item;
};

const merge = (writes: readonly Write[], known?: Item) => {
  const merged = new MergedWrite();
  const taken = writes.filter((one) => merged.fits(one, known) && (merged.add(one) ?? true));
  return { taken, write: merged.toWrite() };
};

it("a merged write that succeeds does what its writes do one after the other", async () => {
  let merges = 0;
  const property = fc.property(record, fc.array(write, { minLength: 2, maxLength: 4 }), (item, writes) => {
    const { taken, write } = merge(writes);
    const result = after(item, write);
    if (result === undefined) return;
    expect(result).toEqual(taken.reduce(after, item));
    merges += taken.length - 1;
  });
  await fc.assert(property, { numRuns: 5_000, seed: Number(process.env.SEED ?? 1) });
  expect(merges).toBeGreaterThan(1_000);
});

it("takes only as many writes as a known record has room for", () => {
  const take = update(key, { add: [[["a"], -2]] }, { is: "at-least", path: ["a"], value: 2 });
  expect(merge(Array(5).fill(take), { a: 7 }).taken).toHaveLength(3);
});

it.each([put(key, {}), remove(key), { ...check(key), reloadsOnConflict: true } as const])("leaves %j alone", (one) => {
  expect(merge([one, check(key)])).toEqual({ taken: [one], write: one });
  expect(merge([check(key), one]).taken).toHaveLength(1);
});

it.each([0, 1])("stays within DynamoDB's length of an expression, with %i conditions a write", (count) => {
  const writes = Array.from({ length: 500 }, (_, i) => {
    const path = ["h", `hold${i}`, "d"] as const;
    return update(key, { set: [[path, "s"]] }, ...Array(count).fill({ is: "lacks", path }));
  });
  const { UpdateExpression = "", ConditionExpression = "" } = transactItemOf("t", merge(writes).write).Update ?? {};
  expect(UpdateExpression.length).toBeGreaterThan(1_000);
  expect(Math.max(UpdateExpression.length, ConditionExpression.length)).toBeLessThanOrEqual(4_096);
});

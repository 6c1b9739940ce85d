import { randomUUID } from "node:crypto";
import { expect, it, vi } from "vitest";
import { merging } from "../../../shared/broker/base/merging-store.ts";
import { mustExist, mustNotExist, put, update } from "../../../shared/records/write.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable();

const stage = async (n: number) => {
  const { store } = table.call();
  const key = { pk: randomUUID(), sk: "shared" };
  await store.commit([put(key, { n })]);
  const merged = merging(store);
  const take = (sk: string) =>
    merged.commit([
      put({ ...key, sk }, {}, mustNotExist),
      update(key, { add: [[["n"], -1]] }, { is: "at-least", path: ["n"], value: 1 }),
    ]);
  return { store, key, merged, take, commit: vi.spyOn(store, "commit") };
};

it("transactions on one record become one, and each gets only its own failures", async () => {
  const { store, key, take, commit } = await stage(5);
  await Promise.all(["a", "b", "c"].map(take));
  expect(commit).toHaveBeenCalledOnce();

  expect(await Promise.all(["d", "a"].map(take))).toMatchObject([
    { done: true },
    { failures: [{ write: { key: { sk: "a" } } }] },
  ]);
  expect(await store.read(key)).toMatchObject({ n: 1 });
});

it("a number that has shrunk since it was read still serves as many as it can", async () => {
  const { store, key, take } = await stage(2);
  vi.spyOn(store, "readAll").mockResolvedValue([{ ...key, n: 9 }]);
  expect((await Promise.all(["a", "b", "c"].map(take))).filter(({ done }) => done)).toHaveLength(2);
});

it("an unknown outcome reaches each transaction, and none is written again", async () => {
  const { take, commit } = await stage(3);
  commit.mockRejectedValue(new Error("lost"));
  expect(await Promise.allSettled(["a", "b", "c"].map(take))).toMatchObject(Array(3).fill({ status: "rejected" }));
  expect(commit).toHaveBeenCalledOnce();
});

it("each increment gets its own range of a counter, and fails only by its own condition", async () => {
  const { store, key, merged } = await stage(10);
  const increment = vi.spyOn(store, "incrementCounter");
  const add = (by: number, term = mustExist) => merged.incrementCounter(update(key, { add: [[["n"], by]] }, term));
  expect(await Promise.all([add(1), add(5), add(2)])).toEqual([{ n: 11 }, { n: 16 }, { n: 18 }]);
  expect(increment).toHaveBeenCalledOnce();
  expect(await Promise.all([add(1, { is: "has", path: ["other"] }), add(2)])).toEqual([undefined, { n: 20 }]);
});

it("the failure of one counter leaves the others their results", async () => {
  const { store, key, merged } = await stage(1);
  vi.spyOn(store, "incrementCounter").mockRejectedValueOnce(new Error("throttled"));
  const adding = ["other", key.sk].map((sk) => merged.incrementCounter(update({ ...key, sk }, { add: [[["n"], 1]] })));
  expect(await Promise.allSettled(adding)).toMatchObject([{ status: "rejected" }, { value: { n: 2 } }]);
});

// tags: slow
import { expect, it } from "vitest";
import { repair } from "../../../shared/broker/restore/repair.ts";
import { fillBehindBusyGroups, storeDerivedRecords, useDerivedRecords } from "../../support/tables/derived-records.ts";
import { MemoryStore } from "../replicas/memory-store.ts";
import { callOn, halvesOf } from "./half.ts";

it("a restored table keeps the order of groups and is swept, with or without a pick list, its digests and a cursor", async () => {
  const nowMs = Date.now();
  const call = (on: MemoryStore) => ({ ...callOn(on), now: () => nowMs });
  const store = new MemoryStore();
  const queues = await fillBehindBusyGroups(call(store));
  const kinds = new Set<string>();
  for (const half of await halvesOf(store, () => storeDerivedRecords(call(store), queues))) {
    const has = ["LIST", "SPAN", "CURSOR"].filter((sk) => half.store.items.some((item) => item.sk === sk));
    if (kinds.has(has.join())) continue;
    kinds.add(has.join());
    expect((await repair({ store: half.store, now: () => nowMs })).reports).toEqual([]);
    expect(await useDerivedRecords(call(half.store), queues), has.join()).toBe(has.includes("CURSOR") ? 1 : 2);
  }
  expect(kinds.size).toBe(8);
});

// tags: slow
import { expect, it, vi } from "vitest";
import { mustExist, type Write } from "../../../shared/records/write.ts";
import { Versions } from "../../../shared/store/replication/metadata.ts";
import type { Cluster } from "../../../shared/store/replication/port.ts";
import { ReplicatedStore } from "../../../shared/store/replication/replicated-store.ts";
import { MemoryStore } from "./memory-store.ts";

const alone: Cluster = {
  timeoutMs: 0,
  followers: async () => [],
  waitUntilWritable: async () => {},
  evict: async () => {},
};

const versions = new Versions();

it("a write that loses against newer versions is retried as long as the call has time", async () => {
  vi.spyOn(Math, "random").mockReturnValue(0);
  const key = { pk: "QUEUE#a", sk: "CAPACITY#1" };
  const table = new MemoryStore([{ ...key, m: 100, rv: 1 }]);
  const take: Write = {
    kind: "update",
    key,
    change: { add: [[["m"], -1]] },
    require: [mustExist],
  };
  const overtaken = vi.spyOn(table, "commit");
  for (let i = 0; i < 20; i++) {
    overtaken.mockImplementationOnce(async (writes) => {
      const [write = take] = writes;
      return {
        done: false,
        failures: [{ write, found: { ...key, rv: versions.next() } }],
        repeated: false,
      };
    });
  }
  expect(await new ReplicatedStore(table, alone, versions, Date.now() + 20_000).commit([take])).toEqual({ done: true });
  expect(await table.read(key)).toMatchObject({ m: 99 });
});

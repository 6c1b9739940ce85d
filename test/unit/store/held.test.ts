import { expect, it, onTestFinished, vi } from "vitest";
import { changeHold } from "../../../shared/broker/restore/hold.ts";
import { put } from "../../../shared/records/write.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";
import { SqliteTable } from "../../../shared/store/sqlite.ts";

it("a held store deletes expired records only after its hold", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  const expire = vi.spyOn(SqliteTable.prototype, "expire");
  const parts = onSqlite(":memory:");
  onTestFinished(() => {
    parts.close();
    vi.useRealTimers();
  });
  const store = parts.store();
  const key = { pk: "old", sk: "old" };
  await store.commit([put(key, { ttl: 1 })]);
  await changeHold(store, { sinceMs: 0, unsureUntilMs: 0, isNew: false }, Date.now());
  await vi.advanceTimersByTimeAsync(180_000);
  expect([await store.read(key), expire.mock.calls]).toEqual([expect.anything(), []]);
  await changeHold(store, undefined, Date.now());
  await expect.poll(() => vi.advanceTimersByTimeAsync(60_000).then(() => store.read(key))).toBeUndefined();
});

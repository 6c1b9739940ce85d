/** Only a lease ahead needs level 6, so version 0.7 can use its store until a program asks for one. */
import { expect, it, onTestFinished } from "vitest";
import { loadLevel, raiseLevel } from "../../../../shared/broker/core/level.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { createService } from "../../../../shared/runtime/service.ts";
import { onSqlite } from "../../../../shared/runtime/sqlite.ts";
import { declared, put } from "../../../support/steps/messages.ts";

async function openAtLevel5(options: { readonly isOnlyService: boolean }) {
  const parts = onSqlite(":memory:");
  onTestFinished(parts.close);
  const call = createService({ ...parts, ...options }).openCall(() => 30_000);
  await raiseLevel(call, 5);
  const queue = await declared(call);
  await put(call, queue, ["a", "b", "c", "d"]);
  const request = { queue: queue.name, maxMessages: 2, waitSeconds: 0, session: undefined, xid: undefined };
  return {
    call,
    lease: (more: { readonly ahead?: true }) => acquire(call, { ...request, settle: "explicit", ...more }),
  };
}

it("a SQLite file rises with its first lease ahead", async () => {
  const { call, lease } = await openAtLevel5({ isOnlyService: true });
  expect(await lease({})).toHaveLength(2);
  expect(await loadLevel(call.store)).toBe(5);
  expect(await lease({ ahead: true })).toHaveLength(2);
  expect(await loadLevel(call.store)).toBe(6);
});

it("a shared store waits for its operator, and then leases ahead at once", async () => {
  const { call, lease } = await openAtLevel5({ isOnlyService: false });
  expect(await lease({ ahead: true })).toMatchObject({ detail: expect.stringContaining("cairn store upgrade") });
  expect(await raiseLevel(call)).toBe(5);
  expect(await lease({ ahead: true })).toHaveLength(2);
});

import { expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withoutLeftovers } from "./leftovers.ts";

const delivery = { deliveryId: "1", messageId: "1", body: "1", headers: {}, enqueuedAt: "2026-01-01T00:00:00Z" };

it.each([
  ["renewing a lease", (cairn: Cairn) => cairn.queue("q").deliveries({ leaseSeconds: 1 }).next()],
  ["repeating a call", async (cairn: Cairn) => void cairn.queue("q").stats()],
])("a client that a file has left stops %s, and that of the running file goes on", async (_, abandon) => {
  const callers: string[] = [];
  const spy = vi.spyOn(globalThis, "fetch").mockImplementation(async (url) => {
    const { pathname } = new URL(String(url));
    callers.push(pathname.split("/")[1] ?? "");
    if (pathname.endsWith("/deliveries")) return Response.json({ deliveries: [delivery] });
    throw new TypeError("fetch failed");
  });
  onTestFinished(() => spy.mockRestore());
  const start = async (caller: string) => {
    await abandon(new Cairn({ url: `http://127.0.0.1:1/${caller}`, retryForMs: 600_000 }));
    await expect.poll(() => callers.filter((one) => one === caller).length).toBeGreaterThan(3);
  };

  await withoutLeftovers(() => start("ended"));
  await withoutLeftovers(() => start("running"));

  expect(callers.slice(callers.indexOf("running"))).not.toContain("ended");
});

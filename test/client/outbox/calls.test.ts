import pg from "pg";
import { expect, it, vi } from "vitest";
import { useShops } from "../support/shop.ts";

const newShop = useShops();

it("a hand-over takes five round trips on a direct pool", async () => {
  const { name, open, bodies } = await newShop();
  const db = await open({ outbox: true });
  await db.transaction((tx) => tx.send(name, 1));
  await expect.poll(bodies).toEqual([1]);
  const query = vi.spyOn(pg.Client.prototype, "query");
  await db.transaction((tx) => tx.send(name, 2));
  await expect.poll(bodies).toEqual([1, 2]);
  const verbs = query.mock.calls.map(([text]) => String(text).split(" ")[0]);
  query.mockRestore();

  // The first two are the transaction's, and the third is the claim.
  expect(verbs.join(" ")).toBe("begin with set begin set with commit");
});

it("a hand-over takes as many keys as fit, so Cairn refuses none", async () => {
  const { name, open, bodies, cairn } = await newShop();
  const db = await open({ outbox: true });
  const call = vi.spyOn(cairn.connection, "call");
  const numbers = Array.from({ length: 135 }, (_, n) => n);
  await db.transaction((tx) => Promise.all(numbers.map((n) => tx.send(name, n, { key: `${n}` }))));
  await db.flush();

  expect(call.mock.calls.filter(([, path]) => path.endsWith("/prepare"))).toHaveLength(3);
  expect(await bodies()).toEqual(numbers);
});

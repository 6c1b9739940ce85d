import { once } from "node:events";
import { createServer } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { freePort } from "./free-port.ts";

test("a port that is taken is not given out", async () => {
  const taken = await freePort();
  const server = createServer().listen(taken, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  vi.spyOn(Math, "random").mockReturnValueOnce((taken - 10_000 + 0.5) / 20_000);
  expect(await freePort()).not.toBe(taken);
  expect(Math.random).toHaveBeenCalledTimes(2);
});

// tags: slow
import { expect, onTestFinished, test } from "vitest";
import { freePort } from "./free-port.ts";
import { startQueueEngine } from "./queue-engine.ts";

test("other servers can listen while engines start, and afterwards", async () => {
  let areStarting = true;
  const starting = Promise.all([startQueueEngine(), startQueueEngine()]).finally(() => {
    areStarting = false;
  });
  onTestFinished(async () => void (await Promise.all((await starting).map(({ stop }) => stop()))));

  while (areStarting) await freePort().then(() => new Promise(setImmediate));

  expect(await freePort()).toBeGreaterThan(0);
});

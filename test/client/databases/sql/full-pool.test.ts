// tags: nightly-on-mariadb
import { afterEach, expect, it, vi } from "vitest";
import { givenWarnings } from "../../../../client/src/warn.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { useShops } from "../../support/shop.ts";

const newShop = useShops(useInlineService());

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

it("warns once if calls wait for the pool while a handler is slow", async () => {
  const shop = await newShop();
  const pool = shop.newPool({ max: 1 });
  const db = await shop.open({}, pool);
  await shop.queue.send("job");
  givenWarnings.clear();
  const { mock } = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  const warnings = () => mock.calls.filter(([, how]) => Object(how).code === "CAIRN_POOL_FULL");
  const started = Promise.withResolvers<void>();
  const mayEnd = Promise.withResolvers<void>();
  const handler = () => {
    started.resolve();
    return mayEnd.promise;
  };
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  const consumer = db.consume(shop.queue, handler, { ...shop.quick, leaseSeconds: 600 });
  await started.promise;

  vi.advanceTimersByTime(10_000);
  const whileNoneWaits = warnings();
  const waiting = pool.query("select 1");
  vi.advanceTimersByTime(20_000);
  mayEnd.resolve();
  await Promise.all([waiting, consumer.stop()]);

  expect(whileNoneWaits).toEqual([]);
  expect(warnings()).toHaveLength(1);
  expect(vi.getTimerCount()).toBe(0);
});

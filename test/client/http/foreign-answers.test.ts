// tags: nightly
/** Each call of the client meets each answer that isn't Cairn's. None reports a success that didn't happen. */
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { foreignAnswers } from "../../support/http/foreign-answers.ts";
import { type OwnAnswer, startProxy } from "../../support/http/proxy.ts";
import { type Row, rows } from "../support/each-call.ts";
import { useShops } from "../support/shop.ts";

const newShop = useShops();

async function meet(name: string, row: Row, answer: OwnAnswer) {
  const shop = await newShop();
  const proxy = await startProxy(shop.url);
  const cairn = new Cairn({ url: proxy.url, retryForMs: 0 });
  await cairn.queue(shop.name).stats();
  const [call, check] = await row({ cairn, shop, queue: cairn.queue(shop.name), exchange: cairn.exchange(shop.name) });
  // These go on trying while the lease lasts.
  const isPatient = name.startsWith("delivery.");
  let left = isPatient ? 1 : Number.POSITIVE_INFINITY;
  proxy.rule = () => left-- > 0 && answer;
  if (!isPatient) {
    await expect(call(500)).rejects.toThrow();
    left = 0;
  }

  await check(await call(120_000));
}

it.each(Object.entries(rows))("%s succeeds only when Cairn has answered", async (name, row) => {
  const meeting = Object.entries(foreignAnswers).map(([title, answer]) =>
    meet(name, row, answer).catch((cause) => Promise.reject(new Error(title, { cause }))),
  );

  await Promise.all(meeting);
});

it("has a row for each method of a queue and of an exchange", () => {
  const methodsOf = (value: object): string[] =>
    value === Object.prototype
      ? []
      : [...Object.getOwnPropertyNames(value), ...methodsOf(Object.getPrototypeOf(value))];
  const cairn = new Cairn();
  const all = (["queue", "exchange"] as const).flatMap((kind) =>
    methodsOf(Object.getPrototypeOf(cairn[kind]("q"))).map((method) => `${kind}.${method}`),
  );

  // A consumer makes the calls of `deliveries`, and a removed method only throws.
  const makesNoCall = /\.(constructor|encode|consume\w*)$|^queue\.(create|ensure|find|cancel)$/;
  expect(all.filter((name) => !(name in rows) && !makesNoCall.test(name))).toEqual([]);
});

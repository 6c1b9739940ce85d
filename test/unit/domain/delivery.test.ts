import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { deliveryId, parseDelivery } from "../../../shared/domain/delivery.ts";
import { names, tokens } from "../../support/arbitraries.ts";

const deliveries = fc.record({
  batch: fc.record({
    name: names,
    generation: tokens,
    partition: fc.nat(4159),
    position: fc.nat(Number.MAX_SAFE_INTEGER),
  }),
  index: fc.nat(99),
  token: tokens,
});

const idOf = (text: string): string => Buffer.from(text).toString("base64url");

describe("a delivery id", () => {
  it("parses back to its delivery", async () => {
    await fc.assert(
      fc.property(deliveries, (delivery) => {
        expect(parseDelivery(deliveryId(delivery))).toEqual(delivery);
      }),
    );
  });

  it("can be used in a header or a path", async () => {
    await fc.assert(fc.property(deliveries, (delivery) => /^[\w-]+$/.test(deliveryId(delivery))));
  });

  it("is invalid with a surplus character", async () => {
    await fc.assert(
      fc.property(deliveries, fc.constantFrom("x", "=", "A", "-"), (delivery, surplus) => {
        expect(parseDelivery(deliveryId(delivery) + surplus)).not.toEqual(delivery);
      }),
    );
  });

  it("differs for different deliveries", async () => {
    await fc.assert(
      fc.property(deliveries, deliveries, (a, b) => {
        expect(deliveryId(a) === deliveryId(b)).toBe(JSON.stringify(a) === JSON.stringify(b));
      }),
    );
  });

  it("is undefined for any other text, and parsing never throws", async () => {
    await fc.assert(
      fc.property(fc.oneof(fc.string(), fc.base64String(), fc.string().map(idOf)), (text) => {
        expect(parseDelivery(text)).toBeUndefined();
      }),
    );
  });

  it.each([
    ["a name that no queue can have", "0/0/0/token/generation/.."],
    ["no name", "0/0/0/token/generation/"],
    ["a negative position", "0/-1/0/token/generation/a"],
    ["a position past 2^53", "0/9007199254740993/0/token/generation/a"],
    ["an index past the largest batch", "0/0/100/token/generation/a"],
    ["no token", "0/0/0//generation/a"],
    ["no generation", "0/0/0/token//a"],
    ["a part too few", "0/0/0/token/a"],
  ])("is invalid with %s", (_, text) => {
    expect(parseDelivery(idOf(text))).toBeUndefined();
  });

  it("is invalid with extra characters, encoded or not", () => {
    const text = "0/5/7/token/generation/queue";
    const id = idOf(text);
    expect(parseDelivery(id)).toBeDefined();
    const others = [
      `!${id}`,
      `${id}!`,
      `${id}=`,
      `${id} `,
      "",
      idOf(`x${text}`),
      idOf(`10000${text}`),
      idOf(`${text}\nx`),
    ];
    expect(others.map(parseDelivery)).toEqual(others.map(() => undefined));
  });
});

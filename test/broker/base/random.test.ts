import { expect, it } from "vitest";
import { random } from "../../../shared/broker/base/random.ts";

it("hands out bytes of each size only once, and never changes them afterwards", () => {
  const sizes = Array.from({ length: 3_000 }, (_, i) => (i === 1_000 ? 5_000 : 9 + (i % 7)));
  const taken = sizes.map((size) => random.bytes(size)).map((bytes) => ({ bytes, hex: bytes.toString("hex") }));
  random.bytes(4_096);

  expect(taken.map(({ bytes }) => bytes.length)).toEqual(sizes);
  expect(new Set(taken.map(({ hex }) => hex.slice(0, 18))).size).toBe(sizes.length);
  expect(taken.filter(({ bytes, hex }) => bytes.toString("hex") !== hex)).toEqual([]);
});

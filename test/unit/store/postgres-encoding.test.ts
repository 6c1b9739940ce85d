import * as fc from "fast-check";
import { expect, it } from "vitest";
import type { Item } from "../../../shared/records/write.ts";
import { decodeItem, encodeItem } from "../../../shared/store/postgres/encoding.ts";

it("writes and reads the bytes that databases have", () => {
  const item = { pk: "é\0", n: 1.5, b: Uint8Array.of(0, 65), m: { l: [true, null, Uint8Array.of(66)] } };
  const stored = Buffer.from(
    '[{"pk":"é\\u0000","n":1.5,"b":null,"m":{"l":[true,null,null]}},[[2,"b"],[1,"m","l",2]]]\0\0AB',
  );

  expect(encodeItem({ ...item, missing: undefined })).toEqual(stored);
  expect(decodeItem(stored)).toEqual(item);
});

it("returns each value as it was, whatever the names in a map are", async () => {
  const names = fc.oneof(fc.constantFrom("__proto__", "constructor", "toJSON", "0", ""), fc.string());
  const { map } = fc.letrec((tie) => ({
    value: fc.oneof(
      fc.constantFrom(null, true, "\ud800", 2 ** 53 - 1, -1e-7),
      fc.string({ unit: "binary" }),
      fc.uint8Array(),
      fc.array(tie("value"), { maxLength: 3 }),
      tie("map"),
    ),
    map: fc.array(fc.tuple(names, tie("value")), { maxLength: 3 }).map(Object.fromEntries),
  }));
  const entries = (value: unknown): unknown =>
    typeof value === "object" && value !== null
      ? [Object.prototype.toString.call(value), Object.entries(value).map(([name, one]) => [name, entries(one)])]
      : value;

  await fc.assert(
    fc.property(map, (item) => void expect(entries(decodeItem(encodeItem(item as Item)))).toEqual(entries(item))),
  );
});

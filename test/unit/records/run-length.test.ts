import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { decodeRanges, decodeRunLength, encodeRanges, encodeRunLength } from "../../../shared/records/item-reader.ts";

describe("encoded lists", () => {
  it.each<[readonly number[], string]>([
    [[], ""],
    [[0], "0"],
    [[7, 7, 7], "3*7"],
    [[1, 2, 2, 1, 1], "1,2*2,2*1"],
    [[10, 10, 0], "2*10,0"],
  ])("%j is encoded as %j", (values, packed) => {
    expect(encodeRunLength(values)).toBe(packed);
    expect(decodeRunLength(packed)).toEqual(values);
    expect(decodeRunLength(packed, values.length)).toEqual(values);
  });

  it.each<[readonly number[], string]>([
    [[], ""],
    [[5], "5"],
    [[0, 1, 2], "0-2"],
    [[0, 1, 2, 3, 4, 7], "0-4,7"],
    [[0, 2, 4, 5], "0,2,4-5"],
    [[98, 99], "98-99"],
  ])("ascending indexes %j are encoded as %j", (indexes, packed) => {
    expect(encodeRanges(indexes)).toBe(packed);
    expect(decodeRanges(packed)).toEqual(indexes);
  });

  it("read back as they were written", async () => {
    await fc.assert(
      fc.property(fc.array(fc.nat(3)), fc.uniqueArray(fc.nat(99)), (values, indexes) => {
        const ascending = indexes.toSorted((a, b) => a - b);
        expect(decodeRunLength(encodeRunLength(values))).toEqual(values);
        expect(decodeRanges(encodeRanges(ascending))).toEqual(ascending);
      }),
    );
  });

  it.each(["x", "1,x", "1*", "*1", "2*3x", "x2*3", "1,,2", "-1", "1-2"])("cannot be decoded from %j", (packed) => {
    expect(() => decodeRunLength(packed)).toThrow("is not a count and a number");
  });

  it.each(["x", "0,x", "0-", "-1", "0-2x", "x0-2", "0,,1", "2*1"])("cannot be decoded as indexes from %j", (packed) => {
    expect(() => decodeRanges(packed)).toThrow("is not an index or a range");
  });

  it("must have the expected length", () => {
    expect(() => decodeRunLength("3*1", 2)).toThrow("has 3 values, not 2");
    expect(() => decodeRunLength("", 1)).toThrow("has 0 values, not 1");
  });
});

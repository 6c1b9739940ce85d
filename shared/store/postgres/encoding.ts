/**
 * A record as bytes: the JSON `[item, binaries]`, a zero byte, and the binary values. `item` has null in place of each of those,
 * and `binaries` lists their lengths and paths. Not `v8.serialize`: an older Node need not read what a newer one wrote.
 */
import type { Item, Value } from "../../records/write.ts";

type Step = string | number;
type Binary = readonly [length: number, ...path: Step[]];

export function encodeItem(item: Item): Buffer {
  const binaries: Binary[] = [];
  const parts: Uint8Array[] = [];
  const withoutBinaries = (value: Value | undefined, path: readonly Step[]): unknown => {
    if (typeof value !== "object" || value === null) return value;
    if (value instanceof Uint8Array) {
      binaries.push([value.length, ...path]);
      parts.push(value);
      return null;
    }
    const inner = (one: Value | undefined, step: Step): unknown =>
      typeof one === "object" ? withoutBinaries(one, [...path, step]) : one;
    if (Array.isArray(value)) return value.map(inner);
    return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, inner(one, name)]));
  };
  const json = JSON.stringify([withoutBinaries(item, []), binaries]);
  return Buffer.concat([Buffer.from(`${json}\0`), ...parts]);
}

export function decodeItem(bytes: Buffer): Item {
  let at = bytes.indexOf(0) + 1;
  const [item, binaries] = JSON.parse(bytes.toString("utf8", 0, at - 1)) as [Item, readonly Binary[]];
  for (const [length, ...path] of binaries) {
    const last = path.pop() as Step;
    let parent = item as Record<Step, unknown>;
    for (const step of path) parent = parent[step] as Record<Step, unknown>;
    parent[last] = new Uint8Array(bytes.buffer, bytes.byteOffset + at, length);
    at += length;
  }
  return item;
}

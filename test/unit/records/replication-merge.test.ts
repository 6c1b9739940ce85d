import { describe, expect, it } from "vitest";
import { finishHold } from "../../../shared/records/batch.ts";
import { appliedChangesKey, batchKey, storeKey } from "../../../shared/records/keys.ts";
import { allChangesOf, batchKeyAt, changesOf } from "../../../shared/records/queue-changes.ts";
import { putJournal } from "../../../shared/records/replication/journal.ts";
import { changesIn, entryWrites, mergeChange, type ReplicaEntry } from "../../../shared/records/replication/merge.ts";
import { putDeletions, putHeartbeat, putTombstone } from "../../../shared/records/replication/metadata.ts";
import { type Item, type Key, mustExist, mustNotExist, type Write } from "../../../shared/records/write.ts";
import { runLife, settingsLife } from "../../broker/cluster/feeding.ts";

const permutations = <T>(all: readonly T[]): readonly (readonly T[])[] =>
  all.length <= 1 ? [all] : all.flatMap((one, i) => permutations(all.toSpliced(i, 1)).map((rest) => [one, ...rest]));

const fed = (images: readonly Item[]): { entry: ReplicaEntry; changes: number } => {
  let entry: ReplicaEntry = {};
  let changes = 0;
  for (const arrival of images.flatMap(changesIn)) {
    const after = mergeChange(entry, arrival);
    entry = after.entry;
    changes += after.changes;
  }
  return { entry, changes };
};

describe("a replica's records", () => {
  it.each([
    ["a batch that is settled", runLife(4, [1, 0, 1, 1], true)],
    ["a batch with unsettled messages", runLife(4, [1, 1, 0, 1], false)],
    ["a key that is used again", settingsLife(6)],
  ])("are the same for every order of changes, each arriving twice: %s", (_, life) => {
    const inOrder = fed(life.images);
    expect(inOrder.changes).toBe(life.changes);
    expect(inOrder.entry.record).toEqual(life.last);
    for (const order of permutations(life.images)) {
      expect(fed(order)).toEqual(inOrder);
      expect(fed([...order, ...order.toReversed()])).toEqual(inOrder);
    }
  });

  it("never decrease the count, and never count too much", () => {
    const life = runLife(3, [1, 1], true);
    for (const order of permutations(life.images)) {
      const counted = [0, 1, 2, 3, 4].map((n) => fed(order.slice(0, n)).changes);
      expect(counted).toEqual(counted.toSorted((a, b) => a - b));
      expect(counted.at(-1)).toBe(6);
    }
  });
});

describe("the queue changes of a record", () => {
  it.each([
    ["QUEUE#q#g#3", "M#00000000000000000012", { name: "q", generation: "g", partition: 3, position: 12 }],
    ["QUEUE#q", "SETTINGS", undefined],
    ["QUEUE#q#g#3", "OTHER", undefined],
    ["PAYLOAD#q#g#3#12", "M#00000000000000000012", undefined],
    ["xQUEUE#q#g#3", "M#00000000000000000012", undefined],
    ["QUEUE#q#g#3x", "M#00000000000000000012", undefined],
    ["QUEUE##g#3", "M#00000000000000000012", undefined],
    ["QUEUE#q##3", "M#00000000000000000012", undefined],
    ["QUEUE#q#g#", "M#00000000000000000012", undefined],
    ["QUEUE#q#g#3", "xM#00000000000000000012", undefined],
    ["QUEUE#q#g#3", "M#00000000000000000012x", undefined],
    ["QUEUE#q#g#3", "M#12", undefined],
    [
      "QUEUE#queue#life#31",
      "M#00000000000000000012",
      { name: "queue", generation: "life", partition: 31, position: 12 },
    ],
  ])("belong to the batch at %s %s", (pk, sk, key) => {
    expect(batchKeyAt({ pk, sk })).toEqual(key);
    if (key !== undefined) expect(batchKey(key)).toEqual({ pk, sk });
  });

  it("are its enqueued and its settled messages", () => {
    const [made, one, two] = runLife(3, [1, 1], false).images;
    expect([undefined, made, one, two].map(changesOf)).toEqual([0, 3, 4, 5]);
    expect([undefined, made, one, two].map(allChangesOf)).toEqual([0, 6, 6, 6]);
    expect(changesOf(settingsLife(1).images[0])).toBe(0);
  });

  it("include held messages once their branch is committed", () => {
    const item = runLife(2, [], false).images[0] as Item;
    const hold = { x: "1.0a.", t: 1, n: "s", e: 1, i: "0" };
    const heldBy = (d?: string): Item => ({
      ...item,
      s: "1h1;1a0",
      h: { inc: { ...hold, ...(d !== undefined && { d }) } },
    });
    expect([heldBy(), heldBy("a"), heldBy("s")].map(changesOf)).toEqual([2, 2, 3]);
    // As the end of a branch writes it.
    const end = finishHold({ name: "q", generation: "g", partition: 0, position: 0 }, "inc", 1, "settle", false);
    expect(end).toMatchObject({ change: { set: [[["h", "inc", "d"], "s"]] } });
  });
});

const imageOf = (write: Write): Item => (write.kind === "put" ? { ...write.item, ...write.key } : {});

describe("an image", () => {
  const key: Key = { pk: "QUEUE#q", sk: "SETTINGS" };
  const other: Key = { pk: "PAYLOAD#o", sk: "0000" };
  const mark = { version: 5_000_000, commit: "c" };
  const tombstone = (of: Key, more: Item = { tx: "c" }) => ({
    is: "tombstone",
    key: of,
    item: { pk: `STONE#${of.pk}`, sk: of.sk, rv: 5_000_000, ttl: 90_005, ...more },
  });

  it.each<[string, Item]>([
    ["the store's own status", { ...storeKey, rv: 1 }],
    ["what the replica keeps for itself", { ...appliedChangesKey("00"), n: 3 }],
    ["a journal", imageOf(putJournal({ commit: "c", version: 1, writes: [], after: [] }))],
  ])("of %s has no changes", (_, image) => {
    expect(changesIn(image)).toEqual([]);
  });

  it.each<[string, Item]>([
    ["a record", { ...key, rv: 1, tx: "c", a: "x" }],
    ["a pulse", imageOf(putHeartbeat(3))],
    ["another record under the store's partition key", { pk: storeKey.pk, sk: "OTHER" }],
    ["a record that is called as the status is, elsewhere", { pk: "OTHER", sk: storeKey.sk }],
  ])("of %s is one change", (_, image) => {
    expect(changesIn(image)).toEqual([{ is: "record", key: { pk: image.pk, sk: image.sk }, item: image }]);
  });

  it("of deletions has a tombstone for each, as if it arrived alone", () => {
    const all = changesIn(imageOf(putDeletions("id", [key, other], mark)));
    expect(all).toStrictEqual([tombstone(key), tombstone(other)]);
    expect(changesIn(imageOf(putTombstone(key, mark)))).toStrictEqual([tombstone(key)]);
  });

  it("of a tombstone has a transaction and an expiry only if they are set", () => {
    expect(changesIn(imageOf(putTombstone(key, { version: 5_000_000 })))).toStrictEqual([tombstone(key, {})]);
    const { pk, sk } = tombstone(key).item;
    expect(changesIn({ pk, sk, rv: 1 })).toStrictEqual([{ is: "tombstone", key, item: { pk, sk, rv: 1 } }]);
  });
});

describe("the writes for a replica's entry", () => {
  const key: Key = { pk: "QUEUE#q", sk: "SETTINGS" };
  const tombstoneKey: Key = { pk: "STONE#QUEUE#q", sk: "SETTINGS" };
  const record = (rv?: number): Item => ({ ...key, ...(rv !== undefined && { rv }) });
  const tombstone = (rv: number, c?: number): Item => ({ ...tombstoneKey, rv, ...(c !== undefined && { c }) });
  const version = (value: number) => ({ is: "equal", path: ["rv"], value });

  it("are none if nothing changes", () => {
    const entry = { record: record(1), tombstone: tombstone(1) };
    expect(entryWrites(key, entry, { ...entry })).toEqual([]);
    expect(entryWrites(key, {}, {})).toEqual([]);
  });

  it("create the first record if there still is none", () => {
    expect(entryWrites(key, {}, { record: record(1) })).toEqual([
      { kind: "put", key, item: record(1), require: [mustNotExist] },
      { kind: "check", key: tombstoneKey, require: [mustNotExist] },
    ]);
  });

  it("replace a record if it and its tombstone are unchanged", () => {
    expect(
      entryWrites(key, { record: record(), tombstone: tombstone(0) }, { record: record(2), tombstone: tombstone(0) }),
    ).toEqual([
      { kind: "put", key, item: record(2), require: [mustExist, { is: "lacks", path: ["rv"] }] },
      {
        kind: "put",
        key: tombstoneKey,
        item: tombstone(0),
        require: [mustExist, version(0), { is: "lacks", path: ["c"] }],
      },
    ]);
  });

  it("replace a deleted record by its tombstone", () => {
    expect(entryWrites(key, { record: record(1) }, { tombstone: tombstone(2) })).toEqual([
      { kind: "delete", key, require: [mustExist, version(1)] },
      { kind: "put", key: tombstoneKey, item: tombstone(2), require: [mustNotExist] },
    ]);
  });

  it("update a tombstone's count if it is unchanged", () => {
    const before = { tombstone: tombstone(2, 3) };
    expect(entryWrites(key, before, { tombstone: tombstone(2, 4) })).toEqual([
      { kind: "check", key, require: [mustNotExist] },
      {
        kind: "put",
        key: tombstoneKey,
        item: tombstone(2, 4),
        require: [mustExist, version(2), { is: "equal", path: ["c"], value: 3 }],
      },
    ]);
  });
});

describe("merging a change", () => {
  const key: Key = { pk: "QUEUE#q", sk: "SETTINGS" };
  const record = (rv: number, a: string): Item => ({ ...key, rv, a });
  const tombstone = (rv: number, a: string): Item => ({ pk: "STONE#QUEUE#q", sk: "SETTINGS", rv, a });
  const at = (item: Item, is: "record" | "tombstone") => ({ is, key, item });

  it("keeps an entry of the same or a newer version", () => {
    const entry = { record: record(5, "held"), tombstone: tombstone(4, "held") };
    for (const rv of [1, 4, 5]) expect(mergeChange(entry, at(record(rv, "came"), "record")).entry).toEqual(entry);
    for (const rv of [1, 4]) expect(mergeChange(entry, at(tombstone(rv, "came"), "tombstone")).entry).toEqual(entry);
  });

  it("keeps the tombstone when a newer record arrives, and replaces an older record or tombstone by a newer tombstone", () => {
    const entry = { record: record(5, "held"), tombstone: tombstone(3, "held") };
    const newer = record(6, "came");
    expect(mergeChange(entry, at(newer, "record")).entry).toEqual({ record: newer, tombstone: entry.tombstone });
    for (const rv of [4, 5]) {
      const came = tombstone(rv, "came");
      expect(mergeChange(entry, at(came, "tombstone")).entry).toEqual({ record: entry.record, tombstone: came });
    }
    const last = tombstone(6, "came");
    expect(mergeChange(entry, at(last, "tombstone")).entry).toEqual({ record: undefined, tombstone: last });
  });

  it("accepts a first record without a version, but none that is older than the tombstone", () => {
    expect(mergeChange({}, at(key as unknown as Item, "record")).entry).toEqual({ record: key, tombstone: undefined });
    const dead = { tombstone: tombstone(3, "held") };
    expect(mergeChange(dead, at(record(2, "came"), "record")).entry).toEqual({
      record: undefined,
      tombstone: dead.tombstone,
    });
    const again = record(4, "came");
    expect(mergeChange(dead, at(again, "record")).entry).toEqual({ record: again, tombstone: dead.tombstone });
  });

  it("counts nothing for records that are not batches", () => {
    const came = tombstone(6, "came");
    expect(mergeChange({ record: record(5, "held") }, at(came, "tombstone"))).toEqual({
      entry: { record: undefined, tombstone: came },
      changes: 0,
    });
    expect(mergeChange({}, at(came, "tombstone")).entry.tombstone).toStrictEqual(came);
  });

  it("counts no changes of a batch twice, and copies the count to a newer tombstone", () => {
    const [image] = runLife(3, [], false).images;
    if (image === undefined) throw new Error("a life begins with an image");
    const batch: Key = { pk: String(image.pk), sk: String(image.sk) };
    const dead = (rv: number, c: number): Item => ({ pk: `STONE#${batch.pk}`, sk: batch.sk, rv, c });
    const asNew = { tombstone: dead(7, 0) };
    expect(mergeChange(asNew, { is: "record", key: batch, item: { ...image, rv: 7 } })).toEqual({
      entry: { record: undefined, tombstone: asNew.tombstone },
      changes: 0,
    });
    const { c: _, ...newer } = dead(8, 0);
    expect(mergeChange({ tombstone: dead(7, 6) }, { is: "tombstone", key: batch, item: newer })).toEqual({
      entry: { record: undefined, tombstone: dead(8, 6) },
      changes: 0,
    });
  });
});

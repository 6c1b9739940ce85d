import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { applyUpdates } from "../../../shared/records/evaluate.ts";
import { journalKey, markCommitted, putJournal, readJournal } from "../../../shared/records/replication/journal.ts";
import {
  commitOf,
  expirySeconds,
  heartbeatKey,
  metadataAttributes,
  olderThan,
  putDeletions,
  putHeartbeat,
  putTombstone,
  readDeletions,
  tombstoneKey,
  versionOf,
} from "../../../shared/records/replication/metadata.ts";
import {
  type AttributeUpdates,
  type Item,
  type Key,
  mustNotExist,
  type Value,
  type Write,
} from "../../../shared/records/write.ts";
import { plain, stored } from "./stored.ts";

const version = 1_800_000_000_000_001;
const END = 1_800_000_001 + 25 * 3_600;

/** As the table returns it. */
const itemOf = (write: Write): Item => (write.kind === "put" ? stored(write.key, write.item) : {});

describe("the version and the transaction of a record", () => {
  it("read back from its metadata", () => {
    const item = metadataAttributes({ version: 7, commit: "c" });
    expect(item).toEqual({ rv: 7, tx: "c" });
    expect([versionOf(item), commitOf(item)]).toEqual([7, "c"]);
  });

  it("have no transaction for a single write", () => {
    const item = metadataAttributes({ version: 7 });
    expect(Object.keys(item)).toEqual(["rv"]);
    expect([versionOf(item), commitOf(item)]).toEqual([7, undefined]);
  });

  it("are 0 and undefined for a record without metadata, or for none", () => {
    for (const item of [undefined, {}, { rv: "7", tx: 7 }]) {
      expect([versionOf(item), commitOf(item)]).toEqual([0, undefined]);
    }
  });

  it("can be compared in a condition", () => {
    expect(olderThan(7)).toEqual({ is: "lacks-or-at-most", path: ["rv"], value: 6 });
  });
});

describe("the expiry of tombstones and journals", () => {
  it("is 25 h after their version, rounded up to seconds", () => {
    expect(expirySeconds({ version: version })).toBe(END);
    expect(expirySeconds({ version: version - 1 })).toBe(END - 1);
    expect(expirySeconds({ version: version, commit: "c" })).toBe(END);
  });
});

describe("a heartbeat", () => {
  it("replaces the previous one, with the current time as version", () => {
    expect(putHeartbeat(12)).toEqual({
      kind: "put",
      key: { pk: "PULSE", sk: "PULSE" },
      item: { rv: 12_000 },
      require: [],
    });
    expect(putHeartbeat(12).key).toEqual(heartbeatKey);
  });
});

describe("the tombstone of a record", () => {
  const key = { pk: "QUEUE#q", sk: "SETTINGS" };

  it("has its own key, and never replaces a newer one", () => {
    expect(tombstoneKey(key)).toEqual({ pk: "STONE#QUEUE#q", sk: "SETTINGS" });
    expect(putTombstone(key, { version: version, commit: "c" })).toEqual({
      kind: "put",
      key: tombstoneKey(key),
      item: { rv: version, tx: "c", ttl: END },
      require: [olderThan(version)],
    });
  });
});

describe("the deletions of a transaction", () => {
  const keys: readonly Key[] = [
    { pk: "QUEUE#q#g#0", sk: "M#1" },
    { pk: "PAYLOAD#x", sk: "0000" },
  ];

  it("are one record", () => {
    expect(putDeletions("id", keys, { version: version, commit: "c" })).toEqual({
      kind: "put",
      key: { pk: "STONES#id", sk: "STONES" },
      item: {
        ks: [
          ["QUEUE#q#g#0", "M#1"],
          ["PAYLOAD#x", "0000"],
        ],
        rv: version,
        tx: "c",
        ttl: END,
      },
      require: [mustNotExist],
    });
  });

  it("read back as the deleted keys", async () => {
    const key = fc.record({ pk: fc.string({ minLength: 1 }), sk: fc.string({ minLength: 1 }) });
    await fc.assert(
      fc.property(fc.array(key), (deleted) => {
        expect(readDeletions(itemOf(putDeletions("id", deleted, { version: version })))).toEqual(deleted);
      }),
    );
  });

  it.each<[string, Item]>([
    ["another record, even with such a list", { pk: "QUEUE#q", sk: "SETTINGS", ks: [["a", "b"]] }],
    ["a tombstone", { pk: "STONE#QUEUE#q", sk: "SETTINGS", ks: [["a", "b"]] }],
    ["a record whose name only contains it", { pk: "xSTONES#id", sk: "STONES", ks: [["a", "b"]] }],
    ["one without a list", { pk: "STONES#id", sk: "STONES" }],
  ])("are not read from %s", (_, item) => {
    expect(readDeletions(item)).toBeUndefined();
  });
});

const keys = fc.record({ pk: fc.string({ minLength: 1 }), sk: fc.string({ minLength: 1 }) });
const attributes = fc.stringMatching(/^[a-z]{1,6}$/);
const leaves: fc.Arbitrary<Value> = fc.oneof(
  fc.string(),
  fc.integer(),
  fc.boolean(),
  fc.constant(null),
  fc.uint8Array({ maxLength: 20 }),
);
const { values } = fc.letrec<{ values: Value }>((tie) => ({
  values: fc.oneof(
    { maxDepth: 3 },
    leaves,
    fc.array(tie("values"), { maxLength: 4 }),
    fc.dictionary(attributes, tie("values"), { maxKeys: 4 }),
  ),
}));
const paths = fc.tuple(attributes, fc.array(attributes, { maxLength: 2 })).map(([first, rest]) => [first, ...rest]);
const changes = fc.record(
  {
    set: fc.array(fc.tuple(paths, values), { maxLength: 3 }),
    add: fc.array(fc.tuple(paths, fc.integer()), { maxLength: 3 }),
    remove: fc.array(paths, { maxLength: 3 }),
  },
  { requiredKeys: [] },
) as unknown as fc.Arbitrary<AttributeUpdates>;
const rest = { require: fc.constant([mustNotExist]) };
const put = fc.record({
  kind: fc.constant("put" as const),
  key: keys,
  item: fc.dictionary(attributes, values, { maxKeys: 5 }),
  ...rest,
});
const update = fc.record({ kind: fc.constant("update" as const), key: keys, change: changes, ...rest });
const deletion = fc.record({ kind: fc.constant("delete" as const), key: keys, ...rest });
const check = fc.record({ kind: fc.constant("check" as const), key: keys, ...rest });
const writes: fc.Arbitrary<Write> = fc.oneof(put, update, deletion, check);

describe("a journal", () => {
  const empty = { commit: "c", version, writes: [], after: [] };

  it("has the key of its transaction, and expires", () => {
    expect(putJournal(empty)).toEqual({
      kind: "put",
      key: { pk: "JOURNAL#c", sk: "JOURNAL" },
      item: { ws: [], rv: version, ttl: END },
      require: [],
    });
  });

  it("reads back all writes except checks, without conditions", async () => {
    await fc.assert(
      fc.property(fc.array(writes, { maxLength: 6 }), fc.array(fc.string(), { maxLength: 3 }), (all, after) => {
        const read = readJournal(itemOf(putJournal({ commit: "c", version: version, writes: all, after })));
        const kept = all.filter(({ kind }) => kind !== "check").map((write) => ({ ...write, require: [] }));
        expect(plain(read)).toEqual(plain({ commit: "c", version, writes: kept, after, isCommitted: false }));
      }),
    );
  });

  it("reads back each kind of write", () => {
    const of = { require: [] } as const;
    const all: readonly Write[] = [
      { kind: "put", key: { pk: "A", sk: "1" }, item: { b: new Uint8Array([1]), l: [1, "x"], m: { y: null } }, ...of },
      {
        kind: "update",
        key: { pk: "B", sk: "2" },
        change: { set: [[["m", "x"], true]], add: [[["n"], -1]], remove: [["r"]] },
        ...of,
      },
      { kind: "delete", key: { pk: "C", sk: "3" }, ...of },
    ];
    const checked: Write = { kind: "check", key: { pk: "D", sk: "4" }, ...of };
    const read = readJournal(itemOf(putJournal({ ...empty, writes: [...all, checked] })));
    expect(plain(read?.writes)).toEqual(plain(all));
    const gone = all.map((write): Write => ({ ...write, require: [mustNotExist] }));
    expect(plain(readJournal(itemOf(putJournal({ ...empty, writes: gone })))?.writes)).toEqual(plain(all));
  });

  it("stores only the effect of a write", () => {
    const of = { require: [] } as const;
    const change: AttributeUpdates = { remove: [["r"]] };
    const all: readonly Write[] = [
      { kind: "put", key: { pk: "A", sk: "1" }, item: { a: 1 }, ...of },
      { kind: "update", key: { pk: "B", sk: "2" }, change, ...of },
      { kind: "delete", key: { pk: "C", sk: "3" }, ...of },
    ];
    const journal = putJournal({ ...empty, writes: all });
    expect(journal.kind === "put" && journal.item.ws).toStrictEqual([
      { k: ["A", "1"], put: { a: 1 } },
      { k: ["B", "2"], up: change },
      { k: ["C", "3"] },
    ]);
  });

  it("lists earlier transactions only if there are any", () => {
    expect(Object.keys(itemOf(putJournal(empty))).sort()).toEqual(["pk", "rv", "sk", "ttl", "ws"]);
    expect(itemOf(putJournal({ ...empty, after: ["a", "b"] })).af).toEqual(["a", "b"]);
  });

  it("is committed once it is marked, and only an existing one can be marked", () => {
    const seen = markCommitted("c");
    expect(seen).toMatchObject({
      kind: "update",
      key: journalKey("c"),
      require: [{ is: "has", path: ["pk"] }],
    });
    const item = itemOf(putJournal(empty));
    const noted = seen.kind === "update" ? applyUpdates(item, seen.change) : item;
    expect(readJournal(item)?.isCommitted).toBe(false);
    expect(readJournal(noted)).toEqual({ ...empty, isCommitted: true });
    expect(readJournal({ ...item, ex: 1 })?.isCommitted).toBe(false);
  });

  it.each<[string, Item]>([
    ["another record, even with such a list", { pk: "QUEUE#q", sk: "SETTINGS", ws: [] }],
    ["a record whose name only contains it", { pk: "xJOURNAL#c", sk: "JOURNAL", ws: [] }],
    ["one without a list", { pk: "JOURNAL#c", sk: "JOURNAL" }],
  ])("is not read from %s", (_, item) => {
    expect(readJournal(item)).toBeUndefined();
  });
});

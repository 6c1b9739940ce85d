import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { SESSION_REMEMBERED_SECONDS } from "../../../shared/domain/limits.ts";
import type { Session } from "../../../shared/domain/session.ts";
import { Unreadable } from "../../../shared/records/item-reader.ts";
import { sessionListKey } from "../../../shared/records/keys.ts";
import { checkSession, listSession, readSession, writeSession } from "../../../shared/records/session.ts";
import type { Item, Write } from "../../../shared/records/write.ts";
import { epochs, names, times } from "../../support/arbitraries.ts";
import { stored } from "./stored.ts";

const sessions: fc.Arbitrary<Session> = fc.record({
  name: names,
  version: fc.nat(),
  epoch: epochs,
  state: fc.constantFrom("attached", "detached", "expired"),
  timeoutSeconds: fc.integer({ min: 1, max: 86_400 }),
  expiresAtMs: times,
  detachedEpochs: fc.array(fc.tuple(epochs, epochs), { maxLength: 100 }),
  commands: fc.nat(),
  completedThrough: fc.nat(),
  isIndexed: fc.boolean(),
  listedUntilMs: times,
});

/** The write of the session's own record. */
const writeState = (before: Session | undefined, after: Session): Write => {
  const [write] = writeSession(before, after);
  if (write === undefined) throw new Error("a session must be written");
  return write;
};

const asStored = (session: Session): Item => {
  const write = writeState(undefined, session);
  return write.kind === "put" ? stored(write.key, write.item) : {};
};

describe("a session's record", () => {
  it("reads back as the session that was written", async () => {
    await fc.assert(
      fc.property(sessions, (session) => {
        expect(readSession(session.name, asStored(session))).toEqual(session);
      }),
    );
  });

  it("expires only after the time for which epochs are remembered", async () => {
    await fc.assert(
      fc.property(sessions, (session) => {
        const { ttl } = asStored({ ...session, name: "worker" });
        const overSeconds = session.expiresAtMs / 1000 + SESSION_REMEMBERED_SECONDS;
        expect(ttl).toBe(Math.ceil(overSeconds));
      }),
    );
  });

  it("is created, or replaced at the version that was read", async () => {
    await fc.assert(
      fc.property(sessions, (session) => {
        const common = { key: { pk: `SESSION#${session.name}`, sk: "STATE" } };
        expect(writeState(undefined, session)).toMatchObject({
          ...common,
          kind: "put",
          require: [{ is: "lacks", path: ["pk"] }],
        });
        expect(writeState(session, session)).toMatchObject({
          ...common,
          kind: "update",
          require: [{ is: "equal", path: ["v"], value: session.version }],
        });
        expect("det" in asStored(session)).toBe(session.detachedEpochs.length > 0);
      }),
    );
  });

  it("is updated without the attributes of its commands", () => {
    const before: Session = {
      name: "s",
      version: 3,
      epoch: 2,
      state: "detached",
      timeoutSeconds: 60,
      expiresAtMs: 5_001,
      detachedEpochs: [[1, 2]],
      commands: 4,
      completedThrough: 3,
      isIndexed: true,
      listedUntilMs: 9_001,
    };
    const set = (state: string) => [
      [["v"], 3],
      [["ep"], 2],
      [["st"], state],
      [["to"], 60],
      [["x"], 5_001],
      [["li"], 9_001],
      [["det"], "[[1,2]]"],
    ];
    const dead = writeState(before, before);
    expect(dead.kind === "update" && dead.change).toStrictEqual({
      set: [...set("detached"), [["ttl"], 6 + SESSION_REMEMBERED_SECONDS]],
    });
    const alive = writeState(before, { ...before, name: "db-0123456789abcdef", state: "attached" });
    expect(alive.kind === "update" && alive.change).toStrictEqual({ set: set("attached"), remove: [["ttl"]] });
  });

  it("is written with an entry in the list of sessions only if that must be kept longer", async () => {
    await fc.assert(
      fc.property(sessions, (session) => {
        const later = { ...session, listedUntilMs: session.listedUntilMs + 1 };
        expect(writeSession(session, session)).toHaveLength(1);
        for (const before of [undefined, session]) {
          expect(writeSession(before, later)).toEqual([writeState(before, later), listSession(later)]);
        }
        const ttl = Math.ceil(later.listedUntilMs / 1000);
        expect(listSession(later)).toEqual({
          kind: "put",
          key: sessionListKey(later.name),
          item: { ttl },
          require: [],
        });
      }),
    );
  });

  it("leaves out commands and detached epochs if there are none", async () => {
    const [some] = await fc.sample(sessions, { numRuns: 1, seed: 1 });
    if (some === undefined) throw new Error("the arbitrary gives a session");
    const none = { commands: 0, completedThrough: 0, isIndexed: false, detachedEpochs: [], state: "attached" } as const;
    const item = asStored({ ...some, ...none });
    expect(Object.keys(item).sort()).toEqual(["ep", "li", "pk", "sk", "st", "to", "ttl", "v", "x"]);
    expect(readSession(some.name, item)).toEqual({ ...some, ...none });
  });

  it("starts with the attributes of existing commands only", async () => {
    await fc.assert(
      fc.property(sessions, (session) => {
        const item = asStored(session);
        expect(["nc", "dt", "cl"].map((attribute) => attribute in item)).toEqual([
          session.commands > 0,
          session.completedThrough > 0,
          session.isIndexed,
        ]);
      }),
    );
  });

  it("is checked for its epoch, state and expiry", () => {
    const check = checkSession({ name: "s", epoch: 3 }, 1000);
    expect(check).toMatchObject({ kind: "check", key: { pk: "SESSION#s", sk: "STATE" } });
    expect(check.require).toEqual([
      { is: "equal", path: ["ep"], value: 3 },
      { is: "equal", path: ["st"], value: "attached" },
      { is: "at-least", path: ["x"], value: 1001 },
    ]);
  });

  it.each<[string, Item]>([
    ["no version", { v: undefined }],
    ["no epoch", { ep: undefined }],
    ["an epoch that is no integer", { ep: 1.5 }],
    ["an unknown state", { st: "asleep" }],
    ["no expiry", { x: undefined }],
    ["no timeout", { to: "300" }],
    ["detached epochs that are no JSON", { det: "[" }],
  ])("with %s is unreadable", (_, broken) => {
    const good: Item = { pk: "SESSION#s", sk: "STATE", v: 1, ep: 1, st: "attached", to: 300, x: 1000 };
    expect(readSession("s", good).epoch).toBe(1);
    expect(() => readSession("s", { ...good, ...broken })).toThrow(Unreadable);
  });

  it("names an unknown state in the error", () => {
    const asleep: Item = { pk: "SESSION#s", sk: "STATE", v: 1, ep: 1, st: "asleep", to: 300, x: 1000 };
    expect(() => readSession("s", asleep)).toThrow("record SESSION#s STATE: st is asleep");
  });
});

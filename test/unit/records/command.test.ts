import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { ReplyTo, Request } from "../../../shared/domain/command.ts";
import { REMEMBERED_SECONDS, SESSION_REMEMBERED_SECONDS } from "../../../shared/domain/limits.ts";
import type { Payload, SettleOutcome } from "../../../shared/domain/message-batch.ts";
import type { Session } from "../../../shared/domain/session.ts";
import {
  completeCommand,
  indexPendingSession,
  putApplied,
  putCommand,
  putCompletion,
  readCommand,
  readCompletion,
  type StoredCommand,
  saveAnswer,
  saveOutcomes,
  unindexSession,
} from "../../../shared/records/command.ts";
import { Unreadable } from "../../../shared/records/item-reader.ts";
import { appliedKey, commandKey, commandListKey, completionKey } from "../../../shared/records/keys.ts";
import { allocateCommandId, markIdle } from "../../../shared/records/session.ts";
import type { Item } from "../../../shared/records/write.ts";
import { epochs, names, times, tokens } from "../../support/arbitraries.ts";
import { plain, stored } from "./stored.ts";

const ids = fc.integer({ min: 1, max: 999_999_999_999_999 });
const kinds: readonly Request["kind"][] = [
  "enqueue",
  "publish",
  "settle",
  "declare-queue",
  "delete-queue",
  "declare-exchange",
  "delete-exchange",
  "bind",
  "unbind",
];
const audiences: readonly ReplyTo[] = ["session", "call", "nobody"];

const payloads: fc.Arbitrary<Payload> = fc.oneof(
  fc.record({ kind: fc.constant("inline" as const), bytes: fc.uint8Array({ minLength: 1, maxLength: 50 }) }),
  fc.record({ kind: fc.constant("chunks" as const), owner: tokens, firsts: fc.array(fc.nat(500), { minLength: 1 }) }),
);

const commands: fc.Arbitrary<Omit<StoredCommand, "progress">> = fc.record({
  session: names,
  epoch: epochs,
  id: ids,
  storedAtMs: times,
  replyTo: fc.constantFrom(...audiences),
  kind: fc.constantFrom(...kinds),
  locks: fc.record({
    queues: fc.array(names, { maxLength: 4 }),
    names: fc.array(names, { maxLength: 2 }),
    routes: fc.array(names, { maxLength: 2 }),
    changes: fc.array(names, { maxLength: 2 }),
  }),
  payload: payloads,
});

const asStored = (command: Omit<StoredCommand, "progress">, more: Item = {}): Item => {
  const write = putCommand(command);
  return write.kind === "put" ? stored(write.key, { ...write.item, ...more }) : {};
};

describe("a command's record", () => {
  it("reads back as the command that was stored, without progress", async () => {
    await fc.assert(
      fc.property(commands, (command) => {
        const progress = command.kind === "settle" ? { outcomes: {} } : {};
        expect(plain(readCommand(asStored(command)))).toEqual(plain({ ...command, progress }));
      }),
    );
  });

  it("may lack the locks that newer versions added", async () => {
    await fc.assert(
      fc.property(commands, (command) => {
        const read = readCommand(asStored(command, { l: JSON.stringify([command.locks.queues]) }));
        expect(read.locks).toEqual({ queues: command.locks.queues, names: [], routes: [], changes: [] });
        expect(readCommand(asStored(command, { l: "[]" })).locks.queues).toEqual([]);
      }),
    );
  });

  it("is created only if its id is not in use", async () => {
    await fc.assert(
      fc.property(commands, (command) => {
        expect(putCommand(command)).toMatchObject({
          kind: "put",
          key: commandKey(command.session, command.id),
          require: [{ is: "lacks", path: ["pk"] }],
        });
      }),
    );
  });

  it("sorts by id", async () => {
    await fc.assert(
      fc.property(ids, ids, (a, b) => {
        const [first, second] = [commandKey("s", a).sk, commandKey("s", b).sk];
        expect(first < second).toBe(a < b);
      }),
    );
  });

  const one = { session: "s", id: 7 } as const;
  const key = { pk: "SESSION#s", sk: "COMMAND#00000000000000000007" };

  it("is completed only once", () => {
    const close = { kind: "delete", key };
    expect(completeCommand(one, true)).toEqual({ ...close, require: [{ is: "has", path: ["pk"] }] });
    expect(completeCommand(one, false)).toEqual({
      ...close,
      require: [
        { is: "has", path: ["pk"] },
        { is: "lacks", path: ["a"] },
      ],
    });
  });

  it("saves the answer of an enqueue once, with the branch that applies it", () => {
    const require = [
      { is: "has", path: ["pk"] },
      { is: "lacks", path: ["a"] },
    ];
    const bytes = Uint8Array.of(1, 2);
    expect(saveAnswer(one, bytes, undefined)).toEqual({
      kind: "update",
      key,
      change: { set: [[["a"], bytes]] },
      require,
    });
    expect(saveAnswer(one, bytes, "1.aa.")).toMatchObject({
      change: {
        set: [
          [["a"], bytes],
          [["x"], "1.aa."],
        ],
      },
      require,
    });
  });

  it("saves the outcomes of each batch once, and reads them back", async () => {
    const outcomes: readonly SettleOutcome[] = ["ok", "lease-lost", "locked", "not-found"];
    expect(saveOutcomes(one, "3", outcomes)).toEqual({
      kind: "update",
      key,
      change: { set: [[["o", "3"], "ok,lease-lost,locked,not-found"]] },
      require: [
        { is: "has", path: ["pk"] },
        { is: "lacks", path: ["o", "3"] },
      ],
    });
    await fc.assert(
      fc.property(commands, (command) => {
        const more = { a: Uint8Array.of(9), x: "1.aa.", o: { 0: "ok", 3: outcomes.join(",") } };
        expect(plain(readCommand(asStored(command, more)).progress)).toEqual({
          answer: [9],
          branch: "1.aa.",
          outcomes: { 0: ["ok"], 3: outcomes },
        });
      }),
    );
  });

  it.each([
    ["an unknown receiver of the result", { au: "all" }, "au is all"],
    ["no locks", { l: 1 }, "l is not a string"],
    ["an epoch that is no number", { ep: "1" }, "ep is not an integer"],
    ["no kind", { k: 1 }, "k is not a string"],
  ])("with %s cannot be read", (_, wrong, problem) => {
    const command = {
      session: "s",
      epoch: 1,
      storedAtMs: 1,
      id: 1,
      replyTo: "session",
      kind: "enqueue",
      locks: { queues: [], names: [], routes: [], changes: [] },
      payload: { kind: "inline", bytes: new Uint8Array(1) },
    } as const;
    const read = () => readCommand(asStored(command, wrong));
    expect(read).toThrow(Unreadable);
    expect(read).toThrow(problem);
  });
});

describe("a completion's record", () => {
  it("reads back, and expires after a day, or with the session's record", async () => {
    await fc.assert(
      fc.property(names, ids, fc.constantFrom(...audiences), times, (session, id, replyTo, nowMs) => {
        const write = putCompletion({ session, id, replyTo }, Uint8Array.of(1, 2, 3), nowMs);
        expect(write).toMatchObject({ kind: "put", key: completionKey(session, id), require: [] });
        const item = write.kind === "put" ? stored(write.key, write.item) : {};
        expect(plain(readCompletion(item))).toEqual({
          id,
          outcome: [1, 2, 3],
          isForOneCall: replyTo === "call",
        });
        expect("c" in item).toBe(replyTo === "call");
        const seconds = replyTo === "call" ? REMEMBERED_SECONDS : SESSION_REMEMBERED_SECONDS;
        expect(item.until).toBe(nowMs + seconds * 1000);
        expect(item.ttl).toBe(Math.floor(nowMs / 1000) + seconds);
      }),
    );
  });
});

describe("the list of sessions with commands", () => {
  const session: Session = {
    name: "s",
    version: 3,
    epoch: 2,
    state: "attached",
    timeoutSeconds: 60,
    expiresAtMs: 99,
    detachedEpochs: [],
    commands: 0,
    completedThrough: 0,
    isIndexed: false,
    listedUntilMs: 0,
  };
  const state = { pk: "SESSION#s", sk: "STATE" };
  const alive = [
    { is: "equal", path: ["ep"], value: 2 },
    { is: "equal", path: ["st"], value: "attached" },
    { is: "at-least", path: ["x"], value: 51 },
  ];

  it("lists a session once, without a condition", () => {
    const key = commandListKey("s");
    expect(indexPendingSession("s")).toEqual({ kind: "put", key, item: {}, require: [] });
    expect(unindexSession("s")).toEqual({ kind: "delete", key, require: [] });
    expect(key).toEqual({ pk: expect.stringMatching(/^COMMANDS#\d\d$/), sk: "s" });
  });

  it("accepts the first command of a live session", () => {
    expect(allocateCommandId(session, 50)).toEqual({
      kind: "update",
      key: state,
      change: {
        set: [
          [["nc"], 1],
          [["cl"], true],
        ],
      },
      require: [...alive, { is: "lacks", path: ["nc"] }],
      reloadsOnConflict: true,
    });
  });

  it("accepts a further command only if no other was stored, and only if the session is still listed as read", () => {
    const listed = { is: "equal", path: ["cl"], value: true };
    const next = { is: "equal", path: ["nc"], value: 4 };
    expect(allocateCommandId({ ...session, commands: 4, isIndexed: true }, 50).require).toEqual([
      ...alive,
      listed,
      next,
    ]);
    expect(allocateCommandId({ ...session, commands: 4 }, 50)).toMatchObject({
      change: {
        set: [
          [["nc"], 5],
          [["cl"], true],
        ],
      },
      require: [...alive, next],
    });
  });

  it("removes a session, and records that all its commands are complete, unless another one was stored", () => {
    expect(markIdle({ ...session, commands: 4 })).toEqual({
      kind: "update",
      key: state,
      change: { set: [[["dt"], 4]], remove: [["cl"]] },
      require: [{ is: "equal", path: ["nc"], value: 4 }],
    });
  });
});

describe("the record of an applied message", () => {
  it("is created once within the time in which the command queue may deliver the message again", () => {
    expect(putApplied("id", 5_500)).toEqual({
      kind: "put",
      key: appliedKey("id"),
      item: { until: 5_500 + REMEMBERED_SECONDS * 1000, ttl: 5 + REMEMBERED_SECONDS },
      require: [{ is: "lacks-or-at-most", path: ["until"], value: 5_500 }],
    });
    expect(appliedKey("id")).toEqual({ pk: "APPLIED#id", sk: "APPLIED" });
  });
});

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { DETACHED_RANGES, SESSION_REMEMBERED_SECONDS } from "../../../shared/domain/limits.ts";
import {
  attach,
  close,
  fence,
  isAliveAt,
  isDetached,
  mayHaveOpenCommands,
  renew,
  type Session,
  sessionFate,
} from "../../../shared/domain/session.ts";

const nowMs = 1_000_000;
const attached = attach(undefined, "s", 300, nowMs);
const endMs = nowMs + 300_000;
const rememberedMs = SESSION_REMEMBERED_SECONDS * 1000;

describe("attach", () => {
  it("creates a session without history for a new name", () => {
    expect(attach(undefined, "s", 300, nowMs)).toEqual({
      name: "s",
      version: 1,
      epoch: 1,
      state: "attached",
      timeoutSeconds: 300,
      expiresAtMs: endMs,
      detachedEpochs: [],
      commands: 0,
      completedThrough: 0,
      isIndexed: false,
      listedUntilMs: endMs + 2 * rememberedMs,
    });
  });

  it("starts a new name at epoch 1, which is alive until its timeout", () => {
    expect(attached).toMatchObject({ name: "s", epoch: 1, state: "attached", timeoutSeconds: 300, expiresAtMs: endMs });
    expect(isAliveAt(attached, 1, nowMs)).toBe(true);
    expect(isAliveAt(attached, 1, endMs - 1)).toBe(true);
    expect(isAliveAt(attached, 1, endMs)).toBe(false);
  });

  it.each([
    ["an attached one", attached, nowMs],
    ["a detached one", close(attached, nowMs), nowMs],
    ["an expired one", close(attached, endMs), endMs],
    ["one that is not closed after its expiry", attached, endMs],
  ])("increments the epoch after %s and fences off the older one", (_, before, atMs) => {
    const after = attach(before, "s", 10, atMs);
    expect(after).toMatchObject({ epoch: 2, state: "attached", expiresAtMs: atMs + 10_000 });
    expect(after.version).toBeGreaterThan(before.version);
    expect(fence(after, { name: "s", epoch: 1 }, atMs)?.refusal).toBe("session-fenced");
    expect(fence(after, { name: "s", epoch: 2 }, atMs)).toBeUndefined();
  });
});

describe("the fence", () => {
  it.each<[string, Session | undefined, number, number, string | undefined]>([
    ["accepts the current epoch of a live session", attached, 1, nowMs, undefined],
    ["refuses a session that was never attached", undefined, 1, nowMs, "not-found"],
    ["refuses an older epoch", attach(attached, "s", 300, nowMs), 1, nowMs, "session-fenced"],
    ["refuses a future epoch", attached, 2, nowMs, "session-fenced"],
    ["refuses a detached session", close(attached, nowMs), 1, nowMs, "session-fenced"],
    ["refuses an expired session", close(attached, endMs), 1, endMs, "session-fenced"],
    ["refuses an expired session that is not closed yet", attached, 1, endMs, "session-fenced"],
  ])("%s", (_, session, epoch, atMs, code) => {
    expect(fence(session, { name: "s", epoch }, atMs)?.refusal).toBe(code);
  });
});

describe("the commands of a session", () => {
  const busy: Session = { ...attached, commands: 7, completedThrough: 5, isIndexed: true };

  it("have ids that continue across epochs", () => {
    const kept = { commands: 7, completedThrough: 5, isIndexed: true };
    expect(attach(busy, "s", 300, nowMs)).toMatchObject(kept);
    expect(attach(close(busy, nowMs), "s", 300, nowMs)).toMatchObject(kept);
  });

  it("may be pending above completedThrough", () => {
    expect(mayHaveOpenCommands(undefined)).toBe(false);
    expect([5, 6, 7, 8].map((completedThrough) => mayHaveOpenCommands({ ...busy, completedThrough }))).toEqual([
      true,
      true,
      false,
      false,
    ]);
  });

  it("have no waiting client after a detach", () => {
    const session: Session = {
      ...attached,
      detachedEpochs: [
        [2, 3],
        [6, 6],
      ],
    };
    expect([1, 2, 3, 4, 6, 7].map((epoch) => isDetached(session, epoch))).toEqual([
      false,
      true,
      true,
      false,
      true,
      false,
    ]);
    expect(isDetached(undefined, 1)).toBe(false);
  });
});

describe("renew", () => {
  it("extends the expiry and keeps the epoch", () => {
    const after = renew(attached, 10, nowMs + 5_000);
    expect(after).toEqual({ ...attached, version: 2, timeoutSeconds: 10, expiresAtMs: nowMs + 15_000 });
  });
});

describe("the list of all sessions", () => {
  const seconds = fc.integer({ min: 1, max: 86_400 });
  const steps = fc.array(fc.record({ call: fc.constantFrom(attach, renew, close), seconds, waitMs: fc.nat(10 ** 9) }));

  it("names a session as long as it is remembered, and is written at most once a week", async () => {
    await fc.assert(
      fc.property(steps, (all) => {
        let [session, atMs, writtenMs] = [attached, nowMs, nowMs];
        for (const { call, seconds: timeout, waitMs } of all) {
          atMs += waitMs;
          const before = session;
          if (call === attach) session = attach(before, "s", timeout, atMs);
          else session = call === close ? close(before, atMs) : renew(before, timeout, atMs);
          expect(session.listedUntilMs).toBeGreaterThanOrEqual(session.expiresAtMs + rememberedMs);
          if (session.listedUntilMs === before.listedUntilMs) continue;
          // A timeout that becomes longer by up to a day may need the list a day earlier.
          expect(atMs - writtenMs).toBeGreaterThan(rememberedMs - 86_400_000);
          writtenMs = atMs;
        }
      }),
    );
  });

  it("gets a session that an older version attached with its next keep-alive", () => {
    expect(renew({ ...attached, listedUntilMs: 0 }, 300, nowMs).listedUntilMs).toBe(endMs + 2 * rememberedMs);
  });
});

describe("close", () => {
  it("detaches a live session, and marks one after its timeout as expired", () => {
    expect(close(attached, endMs - 1).state).toBe("detached");
    expect(close(attached, endMs).state).toBe("expired");
  });

  it.each([
    ["keeps a future expiry", nowMs, endMs],
    ["moves a past expiry to now", endMs + 86_400_000, endMs + 86_400_000],
  ])("%s, and increments the version", (_, atMs, expiresAtMs) => {
    expect(close(attached, atMs)).toMatchObject({ version: 2, epoch: 1, expiresAtMs });
  });
});

/** How each epoch of a session ends before the next attach. */
const endings = fc.array(fc.constantFrom("detached", "expired", "resumed"), { minLength: 1, maxLength: 60 });

describe("the fate of an epoch", () => {
  it("is detached after a detach, dead after an expiry or a new attach, and alive for the current one", async () => {
    await fc.assert(
      fc.property(endings, (how) => {
        let session = attached;
        for (const ending of how) {
          if (ending === "detached") session = close(session, nowMs);
          if (ending === "expired") session = close(session, endMs);
          session = attach(session, "s", 300, nowMs);
        }
        const fates = Array.from({ length: session.epoch }, (_, i) => sessionFate(session, i + 1, nowMs));
        expect(fates).toEqual([...how.map((ending) => (ending === "detached" ? "detached" : "dead")), "alive"]);
      }),
    );
  });

  it("is dead if the session's record is gone", () => {
    expect(sessionFate(undefined, 1, nowMs)).toBe("dead");
  });

  it("is stored in one range for consecutive detached epochs", () => {
    let session = attached;
    for (let i = 0; i < 1000; i++) session = attach(close(session, nowMs), "s", 300, nowMs);
    expect(session.detachedEpochs).toEqual([[1, 1000]]);
  });

  it("is dead for the oldest detached epochs above the limit", () => {
    let session = attached;
    for (let i = 0; i < DETACHED_RANGES + 1; i++) {
      session = attach(close(session, nowMs), "s", 300, nowMs);
      session = attach(session, "s", 300, nowMs);
    }
    expect(session.detachedEpochs).toHaveLength(DETACHED_RANGES);
    expect(sessionFate(session, 1, nowMs)).toBe("dead");
    expect(sessionFate(session, 3, nowMs)).toBe("detached");
  });

  it("does not change when a closed session is closed again", () => {
    const detached = close(attached, nowMs);
    expect(close(detached, nowMs).detachedEpochs).toEqual(detached.detachedEpochs);
    expect(sessionFate(close(detached, nowMs), 1, nowMs)).toBe("detached");
  });
});

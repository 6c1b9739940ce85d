import { randomInt } from "node:crypto";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { outcomes, type Run } from "../../../shared/domain/history.ts";
import { CONSUMER_NAME_LENGTH, CONSUMERS_PER_BATCH, HISTORY, TEXT_LENGTH } from "../../../shared/domain/limits.ts";
import { ConsumerNames } from "../../../shared/records/consumer-names.ts";
import { putRuns, readRuns } from "../../../shared/records/history.ts";
import { type Item, itemBytes } from "../../../shared/records/write.ts";

const SECOND_MS = 1_900_000_000_000;

const recordOf = (runs: readonly [Run, ...Run[]]): Item => {
  const write = putRuns("RUNS#q#g#done#0", runs, 60);
  return { ...write.key, ...("item" in write && write.item) };
};

describe("a record of the history", () => {
  it("reads back as the runs that were written", async () => {
    const [text, ms] = [fc.string({ unit: "grapheme" }), fc.nat()];
    const endedAtMs = fc.nat(999).map((within) => SECOND_MS + within);
    const run = fc.record(
      {
        outcome: fc.constantFrom(...outcomes),
        messageId: text,
        enqueuedAtMs: ms,
        endedAtMs,
        attempt: ms,
        startedAtMs: ms,
        durationMs: ms,
        waitMs: ms,
        consumer: text,
        reason: text,
        key: text,
        tenant: text,
        timer: text,
        body: text,
      },
      { requiredKeys: ["outcome", "messageId", "enqueuedAtMs", "endedAtMs"] },
    );
    await fc.assert(
      fc.property(run, fc.array(run), (first, others) => {
        expect(readRuns(recordOf([first, ...others]))).toEqual([first, ...others]);
      }),
    );
  });

  it("keeps its format, and skips an outcome of a newer version", () => {
    const j = '[[5,4,"m",105,2,25,20,null,"w","why"],[6,99,"newer",0]]';
    const times = { endedAtMs: SECOND_MS + 5, enqueuedAtMs: SECOND_MS - 100, startedAtMs: SECOND_MS - 20 };
    expect(readRuns({ sk: "8099999999#0123456789ab", j })).toEqual([
      { outcome: "failed", messageId: "m", attempt: 2, durationMs: 20, consumer: "w", reason: "why", ...times },
    ]);
  });

  it("fits DynamoDB's limit with the longest texts", () => {
    const noise = (length: number): string =>
      String.fromCharCode(...Array.from({ length }, () => randomInt(0x800, 0xd800)));
    const longest = (): Run => ({
      outcome: "dead",
      enqueuedAtMs: 0,
      endedAtMs: SECOND_MS,
      consumer: noise(CONSUMER_NAME_LENGTH),
      messageId: noise(TEXT_LENGTH),
      key: noise(TEXT_LENGTH),
      tenant: noise(TEXT_LENGTH),
      timer: noise(TEXT_LENGTH),
      reason: noise(1024),
      body: noise(HISTORY.mostBodyBytes / 2),
    });
    const others = Array.from({ length: HISTORY.runsPerRecord - 1 }, longest);
    expect(itemBytes(recordOf([longest(), ...others]))).toBeLessThan(400_000);
  });
});

describe("the names of a batch's consumers", () => {
  const all = Array.from({ length: 101 }, (_, i) => `worker ${i}`);

  it("are each stored once, up to a limit", () => {
    const names = new ConsumerNames();
    const numbers = [...all, ...all].map((name) => names.add(name));
    const kept = all.map((name, i) => (i < CONSUMERS_PER_BATCH ? name : undefined));
    expect(Object.keys(names.attributes)).toHaveLength(CONSUMERS_PER_BATCH);
    expect(numbers.map((number) => new ConsumerNames(names.attributes).nameOf(number))).toEqual([...kept, ...kept]);
  });

  it("may be missing but are never wrong if consumers choose their numbers concurrently", () => {
    const record = {};
    const numbers = all.map((name) => {
      const names = new ConsumerNames();
      const number = names.add(name);
      Object.assign(record, names.attributes);
      return number;
    });
    const isAlone = numbers.map((number) => numbers.indexOf(number) === numbers.lastIndexOf(number));
    expect(new Set(isAlone).size).toBe(2);
    expect(numbers.map((number) => new ConsumerNames(record).nameOf(number))).toEqual(
      all.map((name, i) => (isAlone[i] ? name : undefined)),
    );
  });
});

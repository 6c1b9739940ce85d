import { expect, it } from "vitest";
import {
  backupAt,
  backupTimeText,
  estimateBackup,
  isRecentRestore,
  lossText,
  MAX_SKEW_MS,
  type Restore,
  restoreDocument,
} from "../../../shared/domain/restore.ts";

const restored: Restore = { backupAtMs: 1_000, isExact: true, restoredAtMs: 5_000 };

it.each<[string, Restore | undefined, number, number, boolean]>([
  ["without a time has that of its newest record", undefined, 700, 700, false],
  ["has its own time", backupAt(1_000), 700, 1_000, true],
  ["has its own time, although the copy took a while", backupAt(1_000), 1_000 + MAX_SKEW_MS, 1_000, true],
  ["that an older version has restored and used may be later", backupAt(1_000), 1_001 + MAX_SKEW_MS, 1_000, false],
  [
    "does not take the records of an interrupted repair for its own",
    { ...backupAt(700), isExact: false },
    900,
    700,
    false,
  ],
  ["of a restored store that stood idle may be later than the first", restored, 5_000, 1_000, false],
  ["of a restored store that was used has the time of its newest record", restored, 5_001, 5_001, false],
])("a backup %s", (_, known, newestMs, backupAtMs, isExact) => {
  expect(estimateBackup(known, newestMs)).toEqual({ backupAtMs, isExact, restoredAtMs: null });
});

it("a restore is recent for a week, from its backup if its own time is unknown", () => {
  const weekMs = 7 * 86_400_000;
  expect([4_999, 5_000].map((ms) => isRecentRestore(restored, weekMs + ms))).toEqual([true, false]);
  expect([999, 1_000].map((ms) => isRecentRestore(backupAt(1_000), weekMs + ms))).toEqual([true, false]);
});

it("the text says how well the time is known", () => {
  const all = [restored, { ...restored, isExact: false }, estimateBackup(undefined, 0)];
  expect(all.map(restoreDocument).map(backupTimeText)).toEqual([
    "1970-01-01T00:00:01.000Z",
    "1970-01-01T00:00:01.000Z or later",
    "an unknown time",
  ]);
  expect(lossText(restored)).toMatch(
    /^The backup is from 1970-01-01T00:00:01.000Z. Jobs that were sent later are lost/,
  );
});

import { expect, it } from "vitest";
import { progressLine, readProgress } from "../../../shared/diagnosis/progress.ts";

it.each([
  [{ done: 74, total: 200 }, 0.37, "74 of 200"],
  [{ page: 3, of: 12 }, 0.25, "page 3 of 12"],
  [{ stage: "upload", current: 1, failed: 2, total: 4 }, 0.25, "1 of 4, stage: upload, failed: 2"],
  [{ percent: 0.5 }, 0.005, "0.5%"],
  [{ percentage: 100 / 3, file: "a.csv" }, 100 / 3 / 100, "33.3%, file: a.csv"],
  [{ progress: 0.5 }, 0.5, "0.5"],
  [40, 0.4, "40"],
  ["75%", 0.75, "75%"],
  ["3/4", 0.75, "3/4"],
  [1_500, undefined, "1500"],
  ["uploading", undefined, "uploading"],
  [{ done: 0, total: 0 }, undefined, "done: 0, total: 0"],
  [{ done: 5, total: 4 }, undefined, "done: 5, total: 4"],
  [{ sent: 1, failed: 2, total: 4 }, undefined, "sent: 1, failed: 2, total: 4"],
  [{ rows: { read: 2 } }, undefined, 'rows: {"read":2}'],
  [{}, undefined, "{}"],
  [[1, 2], undefined, "[1,2]"],
  [null, undefined, "null"],
])("the progress %j has the fraction %s and the text %s", (value, fraction, text) => {
  expect(readProgress(JSON.stringify(value))).toEqual({ fraction, text });
});

it("draws a bar for a terminal, and passes on no control character", () => {
  expect(progressLine('{"done":74,"total":200,"file":"a\\u001b[2J"}')).toBe("[###-------] 74 of 200, file: a [2J");
});

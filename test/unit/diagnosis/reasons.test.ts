import { expect, it } from "vitest";
import { reasonLine } from "../../../shared/diagnosis/reasons.ts";

const wrapped =
  "ImportError: the nightly import of the catalog has failed\ncaused by the disk is full\n    at save (app.js:3:1)";

it.each([
  ["row 7 is\u001b locked\n    at save (app.js:3:1)", 40, "row 7 is locked"],
  [wrapped, 100, "ImportError: the nightly import of the catalog has failed ← the disk is full"],
  [wrapped, 45, "ImportError: the nightly … ← the disk is full"],
  [wrapped, 30, "ImportError: the … ← the disk…"],
])("shows %j within %i characters, and shortens the wrapper before the cause", (reason, width, line) => {
  expect(reasonLine(reason, width)).toBe(line);
});

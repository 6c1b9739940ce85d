/** Failures with causes, and runs with the id of their trace. */
import { expectOk } from "../../support/steps/moves.ts";
import { declare, sendAndLease, type Work } from "../stage.ts";

/** Three dead letters have the same first line. The release's client describes their errors. */
export const causes: Work = async ({ c, code, answers }) => {
  await declare(c, { "causes-letters": {}, causes: { deadLetterQueue: "causes-letters" } });
  const headers = { traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01" };
  for (const cause of ["no stock", "no price", undefined]) {
    const error = new Error("import failed", { cause: cause && new RangeError(cause) });
    // The real frames have the paths of the machine that pins the release.
    error.stack = "Error: import failed\n    at importOrder (file:///app/orders.js:7:9)";
    const delivery = await sendAndLease(c, "causes", { body: cause ?? "no cause", headers });
    expectOk(await c.reject([delivery], code.reasonOf(error)));
  }
  answers.causes = expectOk(await c.summary("causes-letters")).groups;
};

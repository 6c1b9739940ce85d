// tags: slow needs-pythons
/** `cairn reconcile` finds the jobs that a Python worker has handled only if both languages name them alike. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect, it } from "vitest";
import { digestOf } from "../../../client/src/coordinator/redo-log.ts";
import { programOf } from "../../support/needs/python.ts";

const PROGRAM = `import json, sys
from cairn._redo_log import digest_of, identity_of
print(json.dumps([digest_of(identity_of("orders", job)) for job in json.load(sys.stdin.buffer)]))`;

it("Python makes the same digests as Node", () => {
  const at = "2030-01-31T09:00:00.000Z";
  const ids = [
    "7",
    "é🙂",
    "pX4u_Tq0LmZ8-0",
    "pX4u_Tq0LmZ8pX4u_Tq0Lm-12",
    "pX4u_Tq0LmZ8-0\n",
    "éX4u_Tq0LmZ8-0",
    "pX4u_Tq0LmZ8-٣",
  ];
  const timer = { "cairn-timer": "nächtlich", "cairn-scheduled-at": at };
  const marks = ["Zk3xw1Qe9aBc", "", 7, 0.5, true].map((mark) => ({ "cairn-job": mark }));
  const allHeaders = [{}, { other: 1 }, timer, { "cairn-timer": "t" }, { ...timer, ...marks[0] }, ...marks];
  const deaths = [undefined, { queue: "home" }, { queue: "home", firstEnqueuedAt: "2030-01-30T09:00:00.120Z" }];
  const jobs = ids.flatMap((messageId) =>
    allHeaders.flatMap((headers) => deaths.map((deadLetter) => ({ messageId, headers, enqueuedAt: at, deadLetter }))),
  );

  const printed = execFileSync(programOf("newest"), ["-B", "-c", PROGRAM], {
    cwd: join(import.meta.dirname, "../../../python"),
    input: JSON.stringify(jobs),
  });

  expect(JSON.parse(String(printed))).toEqual(jobs.map((job) => digestOf({ ...job, queue: "orders" })));
});

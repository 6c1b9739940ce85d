/** Timers that wait, are postponed, or are held by a prepared branch. */
import { expectOk, expectXa } from "../../support/steps/moves.ts";
import { cancelling, scheduling, timersOn } from "../../support/steps/timers.ts";
import { declare, send, type Work } from "../stage.ts";

export const timers: Work = async ({ c, wait, runSchedule }) => {
  await declare(c, { full: { maxMessages: 1 }, timers: {}, held: {} });
  await send(c, "full", "in the way");
  expectOk(await timersOn(c, "full").set("postponed", { inSeconds: 1 }));
  wait(2);
  await runSchedule();

  const message = { body: "once", group: "g", headers: { a: 1 } };
  expectOk(await timersOn(c, "timers").set("once", { inSeconds: 3_500, message }));
  expectOk(await timersOn(c, "timers").set("nightly", { cron: "0 4 * * *", timeZone: "Europe/Berlin" }));

  for (const key of ["cancelled", "replaced"]) {
    expectOk(await timersOn(c, "held").set(key, { inSeconds: 600, message: { body: `old ${key}` } }));
  }
  const changes = [
    scheduling("held", "added", 600),
    scheduling("held", "replaced", 600),
    cancelling("held", "cancelled"),
  ];
  expectXa(await c.prepare("1.03.", { timers: changes }), "XA_OK");
};

/** Their keys are not names. */
export const wideTimers: Work = async ({ c }) => {
  await declare(c, { wide: {} });
  const { set } = timersOn(c, "wide");
  const keys = { signs: "order #7/ü", controls: "a\0b\x01c", longest: "🪨".repeat(255) };
  for (const [body, key] of Object.entries(keys)) expectOk(await set(key, { inSeconds: 600, message: { body } }));
  expectOk(await set("report: daily", { cron: "0 0 * * *", message: { body: "daily" } }));
  expectXa(await c.prepare("1.06.", { timers: [scheduling("wide", "held #1", 600, "held")] }), "XA_OK");
};

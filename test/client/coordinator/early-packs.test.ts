/** What an early pack tells the history. The tests shift its clock by minutes, so the speed of the machine doesn't matter. */
import { expect, it, onTestFinished, vi } from "vitest";
import type { Deliveries } from "../../../client/src/api.ts";
import { Background } from "../../../client/src/coordinator/background.ts";
import { newGtrid } from "../../../client/src/coordinator/branch.ts";
import { type Decision, Endings } from "../../../client/src/coordinator/endings.ts";
import { Pack } from "../../../client/src/coordinator/pack.ts";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";

const MINUTE = 60_000;
const minutes = (ms = Number.NaN): number => Math.round(ms / MINUTE);

it.for<[string, Decision, number, string[]]>([
  ["all jobs commit", "commit", 3, ["done 0+1", "done 1+2", "done 3+3"]],
  ["a job fails", "rollback", 3, ["done 0+1", "done 1+2", "failed 3+3"]],
  ["the process freezes for longer than a commit can report", "commit", 90, ["done 0+1", "done 1+2", "done 3+60"]],
])("the history has the wait and the duration of each run if %s", async ([, ofLast, lastMinutes, expected]) => {
  const service = await startCairn();
  onTestFinished(service.stop);
  const cairn = new Cairn({ url: service.url });
  const { connection } = cairn;
  const queue = cairn.queue("jobs");
  await queue.declare();
  await queue.sendAll([{ body: 1 }, { body: 2 }, { body: 3 }]);
  const body = { maxMessages: 3, leaseSeconds: 600, ahead: true };
  const { deliveries } = await connection.call<Deliveries>("POST", "/queues/jobs/deliveries", { body });
  const ids = deliveries.map(({ deliveryId }) => String(deliveryId));
  const background = new Background();
  const endings = new Endings(connection, background, async () => {});
  const works = ids.map((deliveryId) => ({ accepted: [{ deliveryId }], sent: [] }));
  const pack = new Pack(connection, background.signal, newGtrid("0123abcd0123abcd"), works, 1);
  expect(await pack.answer).toBeUndefined();

  const realNow = performance.now.bind(performance);
  let shiftMs = 0;
  const clock = vi.spyOn(performance, "now").mockImplementation(() => realNow() + shiftMs);
  onTestFinished(() => clock.mockRestore());
  const ending: Promise<void>[] = [];
  for (const [i, duration] of [1, 2, lastMinutes].entries()) {
    const { gtrid } = pack.part(i);
    pack.noteRun(gtrid, performance.now());
    await service.advanceTime(duration * 60);
    shiftMs += duration * MINUTE;
    ending.push(endings.end(gtrid, { decide: () => (i === 2 ? ofLast : "commit"), pack }));
  }
  await Promise.all(ending);
  if (ofLast === "rollback")
    await connection.call("POST", "/deliveries/release", { body: { deliveryIds: ids.slice(2) } });

  const times = async (): Promise<string[]> =>
    (await Array.fromAsync(queue.runs()))
      .map((run) => `${run.outcome} ${minutes(run.waitMs)}+${minutes(run.durationMs)}`)
      .sort();
  await expect.poll(times).toEqual(expected);
});

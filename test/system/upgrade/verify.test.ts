// tags: nightly
/** `cairn verify` on the stores of earlier releases, with their own services and with today's. */
import { expect, it } from "vitest";
import type { Result } from "../../../cli/verify/report.ts";
import { expectOk } from "../../support/steps/moves.ts";
import { callCairn } from "../cli/cairn.ts";
import { newFolder, serviceOn } from "../disk/rig.ts";
import { useRelease } from "./release-code.ts";
import type { Release } from "./releases.ts";

async function verify(url: string): Promise<{ readonly level: number; readonly notes: Record<string, string> }> {
  const { code, out } = await callCairn(["verify", "--json", "--url", url, "--timeout", "10m"]);
  const { level, steps, left } = JSON.parse(out) as { level: number; steps: Result[]; left: unknown };
  expect([steps.flatMap(({ problem }) => problem), left, code]).toEqual([[], [], 0]);
  return { level, notes: Object.fromEntries(steps.flatMap(({ step, note }) => (note ? [[step, note.join()]] : []))) };
}

const needing = (level: number, ...steps: readonly string[]): object =>
  Object.fromEntries(steps.map((step) => [step, expect.stringContaining(`needs a store of level ${level}`)]));

const aboveLevel2 = { ...needing(3, "timer-keys", "packs"), ...needing(4, "tenants", "per-tenant") };

it.each<[Release, number, object]>([
  ["36adadd", 1, { ...aboveLevel2, ...needing(2, "timers", "priorities", "runs", "pause", "rate-limit", "firing") }],
  ["dd45688", 2, aboveLevel2],
])("says what it leaves out on the store of %s, and keeps its level %i", async (release, level, notes) => {
  const dataDir = newFolder();
  const older = await serviceOn(dataDir, { root: useRelease(release) });
  // The files of version 0.2 reach level 2 with their first use of it.
  if (level === 2) expectOk(await older.c.call("PUT", "/queues/orders", { body: { paused: true } }), 201);
  expect(await verify(older.baseUrl)).toMatchObject({
    level,
    notes: { ...notes, keys: expect.stringContaining("upgrade it") },
  });
  await older.stop();

  // This service would raise the level for the first call that needs it.
  const { baseUrl } = await serviceOn(dataDir);
  expect(await verify(baseUrl)).toEqual({ level, notes });
  expect(await (await fetch(`${baseUrl}/store/status`)).json()).toMatchObject({ level });
});

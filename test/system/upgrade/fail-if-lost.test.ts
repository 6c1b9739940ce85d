// tags: nightly
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { client } from "../../support/http/client.ts";
import { startService } from "../../support/servers/service.ts";
import {
  begin,
  bodiesOf,
  enqueueBodies,
  expectOk,
  expectOther,
  expectRefused,
  expectXa,
  newQueue,
  newSession,
  take,
} from "../../support/steps/moves.ts";
import { today, useRelease } from "./release-code.ts";

const old = useRelease("36adadd");

it("commit 36adadd refuses failIfLost, and does not commit a branch that it has failed", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "cairn-lost-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const start = async (root: string) => {
    const started = await startService({ root, dataDir });
    onTestFinished(async () => void (await started.stop()));
    return started;
  };
  let service = await start(old);
  const c = client(() => service.baseUrl);
  const [s, queue, xid] = [await newSession(c, 3600), await newQueue(c, ["lost"]), "1.01."];
  const work = await begin(s, xid, 3600);
  await enqueueBodies(work, queue, ["sent"]);
  const ids = (await take(c, queue, 1, 3600)).map(({ deliveryId }) => deliveryId);
  expectOk(await c.release(ids));
  expectRefused(await work.accept(ids, { failIfLost: true }), "invalid-argument");

  await service.stop();
  service = await start(today);
  expectRefused(await work.accept(ids, { failIfLost: true }), "delivery-lost");

  await service.stop();
  service = await start(old);
  expectXa(await s.end(xid), "XA_RBROLLBACK");
  expectOther(await s.prepare(xid), "rollback-only", "XA_RBROLLBACK");
  expectOther(await s.commit(xid, { onePhase: true }), "rolled-back", "XA_RBROLLBACK");
  expect(await bodiesOf(c, queue)).toEqual(["lost"]);
});

// tags: slow
/** A running service deletes the records of idle keys. `test/broker/messages/idle-records.test.ts` shows which ones. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { runService } from "../../../local/service.ts";
import { readSettings } from "../../../local/settings.ts";
import { openStorage } from "../../../local/storage/open.ts";
import { client } from "../../support/http/client.ts";
import { consume, expectOk, newQueue } from "../../support/steps/moves.ts";
import { allRecords } from "../../support/tables/all-records.ts";
import { useDatabase } from "./rig.ts";

const database = await useDatabase();

test.each(["SQLite", "PostgreSQL"])("on %s, a key's records go within hours of its last job", async (store) => {
  const dataDir = await mkdtemp(join(tmpdir(), "cairn-keys-"));
  const running = new AsyncDisposableStack();
  onTestFinished(async () => {
    await running.disposeAsync();
    await rm(dataDir, { recursive: true, force: true });
  });
  const storage = await openStorage(
    readSettings({}, store === "SQLite" ? { dataDir } : { database: database.url }),
    running,
  );
  let aheadMs = 0;
  const service = await runService(
    { ...storage, clock: () => Date.now() + aheadMs },
    { port: 0, scheduleSeconds: 0.1, log: () => {} },
  );
  running.defer(service.stop);
  const c = client(service.url);
  const queue = await newQueue(c);
  const keys = async (): Promise<readonly string[]> =>
    (await allRecords(storage.store())).flatMap(({ pk }) => /^(?:KEY|GROUP)#.*#(.*)/.exec(String(pk))?.[1] ?? []);

  expectOk(await c.enqueue(queue, [{ body: "", key: "waiting", delaySeconds: 20 * 86_400 }]), 201);
  for (const key of ["first", "second"]) {
    expectOk(await c.enqueue(queue, [{ body: "", key }]), 201);
    await consume(c, queue);
    aheadMs += 6 * 3_600_000;
    await expect.poll(keys, { timeout: 60_000 }).toEqual(["waiting"]);
  }
});

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { onTestFinished } from "vitest";
import { runService } from "../../../local/service.ts";
import { fileSources } from "../../../local/triggers/file-source.ts";
import { onDynamodb } from "../../../shared/runtime/aws.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";
import { client } from "../../support/http/client.ts";
import type { InProcessService } from "../../support/in-process.ts";
import { serveOldTable } from "../../support/tables/old-table.ts";
import { fixture, type Release } from "./releases.ts";

/**
 * Serves a copy of a release's SQLite file, or of its table in `tables`, in this process. The clock begins two seconds after the data
 * was written. Timers fire only in `runSchedule`.
 */
export async function serveCopy(release: Release, tables?: InProcessService) {
  const old = JSON.parse(String(fixture(release, tables ? "table.json" : "sqlite.json")));
  const folder = mkdtempSync(join(tmpdir(), "cairn-upgrade-"));
  const path = join(folder, "cairn.sqlite");
  if (tables) await serveOldTable(tables, old);
  else writeFileSync(path, gunzipSync(fixture(release, "cairn.sqlite.gz")));
  let aheadMs = Date.parse(old.writtenAt) + 2_000 - Date.now();
  const file = onSqlite(path, () => Date.now() + aheadMs);
  const table = tables ? onDynamodb(tables.tableName, undefined, tables.table) : {};
  const pushed: unknown[] = [];
  const push = { pushed: async ({ Records }: { Records: unknown[] }) => void pushed.push(...Records) };
  const { url, runSchedule, stop } = await runService(
    { ...file, ...table, sources: fileSources(file.queues) },
    { push, scheduleSeconds: 0, log() {} },
  );
  onTestFinished(async () => {
    await stop();
    file.close();
    rmSync(folder, { recursive: true });
  });
  const wait = (seconds: number) => {
    aheadMs += seconds * 1_000;
  };
  return { c: client(url), url, old, pushed, wait, runSchedule };
}

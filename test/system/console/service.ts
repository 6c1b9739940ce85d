/** A service for one test, with a `cairn console` before it. Its store is in memory, or in the database of the run's repeat. */
import { randomUUID } from "node:crypto";
import { tmpdir } from "node:os";
import { onTestFinished } from "vitest";
import { startConsole } from "../../../cli/console/console.ts";
import { runService, type Storage } from "../../../local/service.ts";
import { awsEnvironment, setEnvironment } from "../../../local/storage/credentials.ts";
import { inMemory } from "../../../local/storage/memory.ts";
import { openPostgres } from "../../../local/storage/postgres/open.ts";
import { raiseFormat } from "../../../shared/broker/base/format.ts";
import { type Client, client } from "../../support/http/client.ts";
import { newTableName, openTableEndpoint } from "../../support/tables/table-endpoint.ts";

/** The run repeats the file on PostgreSQL or on DynamoDB. */
export const isRepeat: boolean = Boolean(process.env.STORE || process.env.TABLE);

/** The link of each service's `cairn console`, by the service's URL. */
export const links = new Map<string, string>();

export interface TestService {
  readonly url: string;
  /** What `cairn console` prints, without `/console`. */
  readonly link: string;
  readonly c: Client;
  readonly store: Storage["store"];
  advanceTime(seconds: number): Promise<void>;
  stop(): Promise<void>;
}

export async function emptyService(): Promise<TestService> {
  let aheadMs = 0;
  const storage = await openStorage(() => Date.now() + aheadMs);
  const service = await runService({ ...storage, skippedMs: () => aheadMs }, { log: () => {}, shutdownMs: 0 });
  const { url } = service;
  const served = await startConsole({ url, port: 0 });
  links.set(url, served.baseUrl);
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => {
    stopped ??= service.stop().finally(storage.close);
    return stopped;
  };
  onTestFinished(async () => {
    links.delete(url);
    await served.close();
    await stop();
  });
  const advanceTime = (seconds: number): Promise<void> => {
    aheadMs += seconds * 1_000;
    return service.runSchedule();
  };
  return { url, link: served.baseUrl, c: client(url), store: storage.store, advanceTime, stop };
}

async function openStorage(clock: () => number): Promise<Storage & { close(): unknown }> {
  const { STORE, STORE_URL = "", TABLE } = process.env;
  if (STORE) {
    const place = { url: STORE_URL, setting: "STORE_URL", table: randomUUID(), allowFsyncOff: true };
    return openPostgres(place, () => {}, clock);
  }
  const memory = await inMemory(clock);
  if (!TABLE) return memory;
  const [{ endpoint, stop }, { onDynamodb }, { ensureTable }] = await Promise.all([
    openTableEndpoint(tmpdir(), false),
    import("../../../shared/runtime/aws.ts"),
    import("../../../local/storage/table.ts"),
  ]);
  setEnvironment(awsEnvironment(process.env, [endpoint]));
  const name = newTableName();
  await ensureTable(endpoint, name);
  const table = onDynamodb(name, endpoint);
  await raiseFormat({ store: table.store(), now: clock });
  return { ...memory, ...table, isSorted: false, hasSnapshots: false, close: () => stop().finally(memory.close) };
}

/** Tables of the SQLite store, in memory or in files, and command queues in memory. */
import { randomBytes } from "node:crypto";
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SendMessageBatchCommand, type SQSClient } from "@aws-sdk/client-sqs";
import type { LocalQueues } from "../../../local/storage/queues.ts";
import type { Item, Key } from "../../../shared/records/write.ts";
import { createService } from "../../../shared/runtime/service.ts";
import type { ScannableStore } from "../../../shared/store/port.ts";
import { SqliteStore, SqliteTable } from "../../../shared/store/sqlite.ts";
import { SqliteFile } from "../../../shared/store/sqlite-file.ts";
import { metricsOf } from "../../../shared/telemetry/metrics.ts";
import { SqsCommandQueue } from "../../../shared/transport/sqs.ts";
import type { Backend, LoadedProcess, Observer } from "../in-process.ts";
import { MemoryQueues } from "./memory-queues.ts";
import { ObservedStore, type ProductStore } from "./observed-store.ts";

const MEMORY = ":memory:";

export class MemoryBackend implements Backend {
  readonly queues = new MemoryQueues();
  readonly #files: SqliteFile[] = [];
  readonly #tables = new Map<string, { readonly path: string; readonly records: SqliteTable }>();
  readonly #dataDir: string | undefined;
  readonly #storeOf: (records: SqliteTable) => ProductStore;

  /** `storeOf` creates the store of one call. */
  constructor(place: "memory" | "files", storeOf = (records: SqliteTable): ProductStore => new SqliteStore(records)) {
    this.#storeOf = storeOf;
    this.#dataDir = place === "files" ? mkdtempSync(join(tmpdir(), "cairn-files-")) : undefined;
  }

  async createTable(name: string): Promise<void> {
    this.#openTable(name, this.#newPath());
  }

  async crash(table: string): Promise<void> {
    const { path } = this.#at(table);
    if (path === MEMORY) return;
    const copy = this.#newPath();
    for (const part of ["", "-wal"]) copyFileSync(path + part, copy + part);
    this.#openTable(table, copy);
  }

  store(table: string): ScannableStore {
    return new SqliteStore(this.#at(table).records);
  }

  async load(table: string, { commands }: LocalQueues, { call }: Observer): Promise<LoadedProcess> {
    const openStore = this.storesOf(table);
    const send = async (command: { readonly input: object }) => {
      // The test decides when a message is delivered again.
      if (!(command instanceof SendMessageBatchCommand)) return {};
      const { input } = command;
      return call({ operation: "SendMessageBatch", input }, async () => this.queues.send(input));
    };
    const service = createService({
      store: () => new ObservedStore(openStore(), table, call),
      commandQueue: () => new SqsCommandQueue({ send } as unknown as SQSClient, commands.url),
      metrics: metricsOf({ ...process.env, CAIRN_TABLE: table }),
    });
    return { service, close() {} };
  }

  async close(): Promise<void> {
    for (const file of this.#files) file.close();
    if (this.#dataDir !== undefined) rmSync(this.#dataDir, { recursive: true, force: true });
  }

  /** Creates the stores for the calls of a process. */
  protected storesOf(table: string): () => ProductStore {
    const { records } = this.#at(table);
    return () => this.#storeOf(records);
  }

  #newPath(): string {
    return this.#dataDir === undefined ? MEMORY : join(this.#dataDir, `${this.#files.length}.db`);
  }

  #openTable(name: string, path: string): void {
    const file = new SqliteFile(path);
    // Only a power cut loses what the system has not flushed. These tests kill processes at most.
    file.connection.exec("PRAGMA synchronous = OFF");
    this.#files.push(file);
    this.#tables.set(name, { path, records: new StampedTable(file) });
  }

  #at(name: string) {
    const table = this.#tables.get(name);
    if (table === undefined) throw new Error(`there is no table ${name}`);
    return table;
  }
}

/** Stamps each single write differently, as the DynamoDB form does. Tests see by it that a record was written unchanged. */
class StampedTable extends SqliteTable {
  override put(key: Key, item: Item): number {
    return super.put(key, "w" in item ? { ...item, w: randomBytes(6).toString("base64url") } : item);
  }
}

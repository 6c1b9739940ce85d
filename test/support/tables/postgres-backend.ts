/** Tables of the store in PostgreSQL. The command queues stay in memory, where the test decides when they deliver. */
import { connect } from "../../../local/storage/postgres/connect.ts";
import type { Database } from "../../../shared/store/postgres/database.ts";
import { createStore } from "../../../shared/store/postgres/schema.ts";
import { PostgresStore, tableIn } from "../../../shared/store/postgres/store.ts";
import { MemoryBackend } from "./memory-backend.ts";

export class PostgresBackend extends MemoryBackend {
  readonly #url: string;
  readonly #databases = new Map<string, Database>();

  constructor(url: string) {
    super("memory");
    this.#url = url;
  }

  /** Without any record, like the tables of the other backends. */
  override async createTable(table: string): Promise<void> {
    await connect({ url: this.#url, setting: "STORE_URL", table }, async ({ database }) => {
      await createStore(database, async () => {});
      this.#databases.set(table, database);
    });
  }

  /** The database outlives the service's processes. */
  override async crash(): Promise<void> {}

  override store(table: string): PostgresStore {
    return this.storesOf(table)();
  }

  override async close(): Promise<void> {
    await Promise.all([...this.#databases.values()].map((database) => database.close()));
  }

  /** Each process groups its own commits, so the locks are what keeps processes apart. */
  protected override storesOf(table: string): () => PostgresStore {
    const database = this.#databases.get(table);
    if (database === undefined) throw new Error(`there is no table ${table}`);
    const records = tableIn(database);
    return () => new PostgresStore(records);
  }
}

import type pg from "pg";
import { afterAll, beforeAll, onTestFinished } from "vitest";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { Cairn, type Queue, type SomeSettings } from "../../../client/src/index.ts";
import type { PostgresOptions, Transactions } from "../../../client/src/postgres.ts";
import type { StartCairnOptions } from "../../../local/index.ts";
import { unique } from "../../support/names.ts";
import { useDynamo } from "../support/dynamo.ts";
import { useInlineService } from "../support/inline-service.ts";
import { driver } from "../support/sql/database.ts";
import { useSqlServer } from "../support/sql/server.ts";

export type Store = "SQL" | "DynamoDB";

/** A service, and a database of each kind. The tests of a file share their tables, which is cheaper than a shop for each. */
export function useStores(options?: StartCairnOptions) {
  const service = useInlineService(options);
  const server = useSqlServer();
  const dynamo = useDynamo();
  let pool: pg.Pool;
  let cairn: Cairn;
  beforeAll(async () => {
    pool = driver.newPool(server.settings);
    cairn = new Cairn({ url: service.baseUrl });
    await dynamo.createTable("orders");
  });
  afterAll(() => pool.end());
  return {
    service,
    cairn: (): Cairn => cairn,
    pool: (): pg.Pool => pool,
    async newQueue(settings: SomeSettings = {}): Promise<Queue> {
      const queue = cairn.queue(unique());
      await queue.declare(settings);
      return queue;
    },
    /** DynamoDB's `db` gets the type of PostgreSQL's, so a test for both must use only what both have. */
    async open(store: Store, given: PostgresOptions = {}): Promise<Transactions<unknown>> {
      const options = { recoverEverySeconds: 0, ...given };
      const db =
        store === "SQL"
          ? await driver.open<unknown>(cairn, pool, { schema: "cairn", ...options })
          : await withDynamo(cairn, dynamo.client(), { table: "orders", ...options });
      onTestFinished(() => db.stop({ withinMs: 1_000 }));
      return db as Transactions<unknown>;
    },
  };
}

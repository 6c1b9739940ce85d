/** The compiler checks these, in `npm run check`. */
import { expectTypeOf, it } from "vitest";
import type { KyselyOptions } from "../../client/src/databases/postgres/adapters/kysely.ts";
import type * as dynamodb from "../../client/src/dynamodb.ts";
import type * as client from "../../client/src/index.ts";
import type * as postgres from "../../client/src/postgres.ts";

type Db = postgres.Transactions<unknown>;
type Table = dynamodb.DynamoTransactions;
type Queue = client.Queue<string>;

it("a handler may return a value", () => {
  expectTypeOf<() => Promise<number>>().toExtend<Parameters<Queue["consume"]>[0]>();
  expectTypeOf<() => Promise<number>>().toExtend<Parameters<Queue["consumeBatch"]>[0]>();
  expectTypeOf<() => Promise<number>>().toExtend<Parameters<client.Cairn["transaction"]>[0]>();
  expectTypeOf<() => Promise<number>>().toExtend<
    Parameters<Db["consume"]>[1] & Parameters<Db["consumeBatch"]>[1] & Parameters<Db["handler"]>[0]
  >();
  expectTypeOf<() => number>().toExtend<
    Parameters<Table["consume"]>[1] & Parameters<Table["consumeBatch"]>[1] & Parameters<Table["handler"]>[0]
  >();
});

it("the entry points export the types of the options", () => {
  type Options<F extends (...given: never) => unknown, At extends number> = NonNullable<Parameters<F>[At]>;
  expectTypeOf<NonNullable<ConstructorParameters<typeof client.Cairn>[0]>>().toEqualTypeOf<client.ConnectionOptions>();
  expectTypeOf<Options<Queue["send"], 1>>().toEqualTypeOf<client.SendAtOptions>();
  expectTypeOf<Options<Queue["consume"], 1>>().toEqualTypeOf<client.ConsumeOptions<string>>();
  expectTypeOf<Options<Queue["consumeBatch"], 1>>().toEqualTypeOf<client.BatchOptions<string>>();
  expectTypeOf<Options<Queue["deliveries"], 0>>().toEqualTypeOf<client.DeliveriesOptions>();
  expectTypeOf<Options<client.Delivery["release"], 0>>().toEqualTypeOf<client.ReleaseOptions>();
  expectTypeOf<Options<client.Consumer["stop"], 0>>().toEqualTypeOf<client.DeadlineOptions>();
  expectTypeOf<Options<typeof postgres.withPostgres, 2>>().toEqualTypeOf<postgres.PostgresOptions>();
  expectTypeOf<Options<Db["transaction"], 1>>().toEqualTypeOf<postgres.TransactionOptions>();
  expectTypeOf<Options<Db["handler"], 1>>().toEqualTypeOf<postgres.HandlerOptions>();
  expectTypeOf<Options<typeof dynamodb.withDynamo, 2>>().toEqualTypeOf<dynamodb.DynamoOptions>();
  expectTypeOf<Options<Table["transaction"], 1>>().toEqualTypeOf<dynamodb.TransactionOptions>();
  expectTypeOf<KyselyOptions>().toHaveProperty("pool");
});

/** The compiler checks these, in `npm run check`. */
import { expectTypeOf, it } from "vitest";
import type { KyselyOptions } from "../../client/src/databases/postgres/adapters/kysely.ts";
import type * as dynamodb from "../../client/src/dynamodb.ts";
import type * as client from "../../client/src/index.ts";
import type { Passed } from "../../client/src/passed.ts";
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
  expectTypeOf<NonNullable<ConstructorParameters<typeof client.Cairn>[0]>>().toEqualTypeOf<
    Passed<client.ConnectionOptions>
  >();
  expectTypeOf<Options<Queue["send"], 1>>().toEqualTypeOf<Passed<client.SendAtOptions>>();
  expectTypeOf<Options<Queue["consume"], 1>>().toEqualTypeOf<Passed<client.ConsumeOptions<string>>>();
  expectTypeOf<Options<Queue["consumeBatch"], 1>>().toEqualTypeOf<Passed<client.BatchOptions<string>>>();
  expectTypeOf<Options<Queue["deliveries"], 0>>().toEqualTypeOf<Passed<client.DeliveriesOptions>>();
  expectTypeOf<Options<client.Delivery["release"], 0>>().toEqualTypeOf<Passed<client.ReleaseOptions>>();
  expectTypeOf<Options<client.Consumer["stop"], 0>>().toEqualTypeOf<Passed<client.DeadlineOptions>>();
  expectTypeOf<Options<typeof postgres.withPostgres, 2>>().toEqualTypeOf<Passed<postgres.PostgresOptions>>();
  expectTypeOf<Options<Db["transaction"], 1>>().toEqualTypeOf<Passed<postgres.TransactionOptions>>();
  expectTypeOf<Options<Db["handler"], 1>>().toEqualTypeOf<Passed<postgres.HandlerOptions>>();
  expectTypeOf<Options<typeof dynamodb.withDynamo, 2>>().toEqualTypeOf<Passed<dynamodb.DynamoOptions>>();
  expectTypeOf<Options<Table["transaction"], 1>>().toEqualTypeOf<Passed<dynamodb.TransactionOptions>>();
  expectTypeOf<KyselyOptions>().toHaveProperty("pool");
});

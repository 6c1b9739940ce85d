/** Drivers that can't work are refused before any statement. The objects here have the shapes of the real packages. */

import { drizzle } from "drizzle-orm/pg-proxy";
import { DummyDriver, Kysely, PostgresAdapter, PostgresIntrospector, PostgresQueryCompiler } from "kysely";
import { expect, it } from "vitest";
import { fromDrizzle } from "../../../../client/src/databases/postgres/adapters/drizzle.ts";
import { fromKysely } from "../../../../client/src/databases/postgres/adapters/kysely.ts";
import { fromPrisma } from "../../../../client/src/databases/postgres/adapters/prisma.ts";
import { fromSequelize } from "../../../../client/src/databases/postgres/adapters/sequelize.ts";
import { Cairn } from "../../../../client/src/index.ts";
import { withMysql } from "../../../../client/src/mysql.ts";
import { outboxOf, withPostgres } from "../../../../client/src/postgres.ts";

const cairn = new Cairn({ url: "https://cairn.invalid" });
const unused = (): never => expect.unreachable("the driver was used");

const neon = Object.assign(() => unused(), { query: unused, unsafe: unused, transaction: unused });
const prisma8 = { raw: { sql: unused }, query: unused, execute: unused, transaction: unused } as never;
const dataApi = { config: { serviceId: "RDS Data" }, send: unused };

const drizzleWith = (session: string): never =>
  Object.assign(drizzle(unused), {
    session: { constructor: { [Symbol.for("drizzle:entityKind")]: session } },
  }) as never;

class DataApiCompiler extends PostgresQueryCompiler {
  protected override getCurrentParameterPlaceholder(): string {
    return ":0";
  }
}
const kyselyOnDataApi = new Kysely({
  dialect: {
    createAdapter: () => new PostgresAdapter(),
    createDriver: () => new DummyDriver(),
    createIntrospector: (db) => new PostgresIntrospector(db),
    createQueryCompiler: () => new DataApiCompiler(),
  },
});

const NEON = /Neon's HTTP driver has no interactive transactions.*use the Pool of/;
const PRISMA_8 = /Prisma 8.*a pool of pg, and send with db.within/;
const DATA_API = /doesn't support the Data API of RDS.*connect to the cluster's endpoint/;

it.each<[string, () => unknown, RegExp]>([
  ["neon()", () => withPostgres(cairn, neon as never), NEON],
  ["drizzle on neon()", () => fromDrizzle(drizzleWith("NeonHttpSession")), NEON],
  ["the Data API for PostgreSQL", () => withPostgres(cairn, dataApi as never), DATA_API],
  ["the Data API for MySQL", () => withMysql(cairn, dataApi as never), DATA_API],
  ["drizzle on the Data API", () => fromDrizzle(drizzleWith("AwsDataApiSession")), DATA_API],
  ["Kysely on the Data API", () => fromKysely(kyselyOnDataApi), DATA_API],
  ["Prisma 8", () => fromPrisma(prisma8), PRISMA_8],
  ["Prisma 8 without an adapter", () => withPostgres(cairn, prisma8), PRISMA_8],
  [
    "the client of Prisma 8 as a transaction",
    () => outboxOf({ query: unused, connect: unused }).within(prisma8),
    PRISMA_8,
  ],
  [
    "Sequelize 6.30",
    () => fromSequelize({ constructor: { version: "6.30.0" } } as never),
    /6.31 or later.*npm install/,
  ],
  [
    "Sequelize 7",
    () => fromSequelize({ constructor: { version: "7.0.0-alpha.48" } } as never),
    /supports Sequelize 6, not 7.0.0-alpha.48.*use version 6/,
  ],
])("refuses %s, and names the way out", async (_, open, says) => {
  await expect((async () => open())()).rejects.toThrow(says);
});

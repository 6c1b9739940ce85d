import type { Shop } from "../../support/shop.ts";
import type { Kind } from "./programs.ts";
import type { Orm } from "./run.ts";

/** An ORM as an application has set it up. */
export interface SetUp<Tx = unknown> extends Orm<Tx> {
  /** The pool or the adapter for `withPostgres` or `withMysql`. */
  readonly database: unknown;
  /** The ORM only sends with `db.within`, as each does on MySQL. */
  readonly hasNoAdapter?: boolean;
  readonly limits?: readonly Kind[];
  /** Reads the rows, if they are not on the shop's server. */
  items?(): Promise<unknown[]>;
}

/** Which of `versions.ts` are installed, if `versions.test.ts` has started this run. */
export const age: string | undefined = process.env.ORM_VERSIONS;

export type SetUps = Record<string, (shop: Shop) => SetUp | Promise<SetUp>>;

/** The part of Prisma's client that is used here. Its own types exist only after generating. */
export interface Prisma {
  readonly orders: { upsert(options: object): Promise<unknown> };
  $executeRawUnsafe(text: string): Promise<unknown>;
  $transaction(work: (tx: Prisma) => Promise<void>, options?: object): Promise<unknown>;
}

/** `sleep` is the name of the database's function. */
export function onPrisma(prisma: Prisma, sleep: string, databaseWith: (options: object) => unknown): SetUp<Prisma> {
  const patient = { timeout: 120_000, maxWait: 120_000 };
  const options = { ...patient };
  return {
    database: databaseWith(options),
    // Like a nested write, this takes several statements, between which the transaction can end.
    add: (tx, item) => tx.orders.upsert({ where: { id: 0 }, create: { item }, update: {} }),
    run: (tx, text) => tx.$executeRawUnsafe(text),
    transaction: (work) => prisma.$transaction(work, options),
    // Prisma 6 nests no transactions.
    ...(age !== "old" && { nested: (tx, work) => tx.$transaction(work) }),
    timeOut: (tx) => tx.$executeRawUnsafe(`select ${sleep}(0.2)`),
    hurry() {
      options.timeout = 150;
      return () => Object.assign(options, patient);
    },
  };
}

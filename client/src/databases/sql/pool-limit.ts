/**
 * Handlers that have all connections of their pool wait for ever as soon as each needs a second one, and so does the rest of the
 * application. So the handlers of all queues take turns, and together leave one connection free.
 * The connections of `db.transaction` don't count.
 */
import { sharedByCopies } from "../../brand.ts";
import { unlessAborted } from "../../waiting.ts";
import { warnOnce } from "../../warn.ts";

/** The default of `pg`. */
const USUAL_SIZE = 10;

export class PoolLimit {
  readonly #waiting = new Set<() => void>();
  readonly #isGuessed: boolean;
  readonly #size: number;
  readonly #places: number;
  #free: number;

  constructor(size: number | undefined) {
    this.#isGuessed = size === undefined;
    this.#size = size ?? USUAL_SIZE;
    this.#places = Math.max(this.#size - 1, 1);
    this.#free = this.#places;
  }

  /**
   * Transactions that run together share their calls to Cairn. With a pool of ten, 20 jobs would run in rounds of 9, 9 and 2, and the
   * last costs almost as much as a full one. So a consumer takes no jobs for a round that it wouldn't need with the whole pool.
   */
  usefulConcurrency(wanted: number): number {
    return Math.min(wanted, Math.ceil(wanted / this.#size) * this.#places);
  }

  /** The place is free when the database's transaction has ended, even if its handler never returns. */
  async during(signal: AbortSignal | undefined, transact: () => Promise<void>): Promise<void> {
    if (this.#free > 0) this.#free--;
    else await this.#wait(signal);
    return transact().finally(() => this.#passOn());
  }

  #wait(signal: AbortSignal | undefined): Promise<void> {
    if (this.#isGuessed) {
      warnOnce(
        "CAIRN_POOL_SIZE_UNKNOWN",
        `Kysely hides its pool, so the client assumes ${USUAL_SIZE} connections, and lets handlers take all but one: call fromKysely(db, { pool })`,
      );
    }
    const { promise: admitted, resolve: admit } = Promise.withResolvers<void>();
    this.#waiting.add(admit);
    return unlessAborted(signal, admitted).catch((error) => {
      if (!this.#waiting.delete(admit)) this.#passOn();
      throw error;
    });
  }

  #passOn(): void {
    const [admit] = this.#waiting;
    if (admit === undefined) this.#free++;
    else this.#waiting.delete(admit);
    admit?.();
  }
}

const limits = sharedByCopies("poolLimits", new WeakMap<object, PoolLimit>());

/** Where each library has the size of its pool. */
const SIZES = {
  "pg and postgres.js": "options.max",
  "drizzle on postgres.js": "$client.options.max",
  knex: "client.pool.max",
  mysql2: "pool.config.connectionLimit",
  Prisma: "_engineConfig.adapter.config.max",
  Sequelize: "connectionManager.pool.maxSize",
  "Sequelize with replicas": "connectionManager.pool.write.maxSize",
};

/** The limit that all users of a pool share. Undefined if the pool is unbounded, or has an unknown shape. */
export const limitOf = (poolOrOrm: unknown): PoolLimit | undefined => {
  const at = (path: string): unknown => path.split(".").reduce((one, name) => Object(one)[name], poolOrOrm);
  for (const path of Object.values(SIZES)) {
    // It may be text, as it comes from an environment variable.
    const size = Number(at(path));
    if (size >= 1 && Number.isFinite(size)) return sharedLimit(at(path.replace(/\.\w+$/, "")), size);
  }
  const isPrismaPg = at("_engineConfig.adapter.adapterName") === "@prisma/adapter-pg";
  if (isPrismaPg) return sharedLimit(at("_engineConfig.adapter"), USUAL_SIZE);
  const isKysely = typeof at("selectFrom") === "function";
  return isKysely ? sharedLimit(poolOrOrm, undefined) : undefined;
};

const sharedLimit = (owner: unknown, size: number | undefined): PoolLimit => {
  const limit = limits.get(owner as object) ?? new PoolLimit(size);
  limits.set(owner as object, limit);
  return limit;
};

/**
 * One process of the application, which the benchmark controls by messages. It opens a shop for each round, and lives on between
 * rounds, so that V8 keeps its optimized code. It counts the round trips of all its connections to PostgreSQL.
 */
import pg from "pg";
import { repeat } from "../peers/contest.ts";
import { nowMs, serveCommands } from "../support/commands.ts";
import { type Setup, type Shop, shops } from "./shops.ts";

/** Each call of the driver's `query` is one round trip, however many statements it has. */
export interface Counts {
  /** Round trips on the application's pool. */
  readonly ofPool: number;
  /** Round trips on the connections of Cairn's store. */
  readonly ofStore: number;
  /** The most connections that the store had at once. */
  readonly connections: number;
}

const counts = { ofPool: 0, ofStore: 0, connections: 0 };
const storeClients = new Set<pg.Client>();

/** The store makes its connections with the pool's class, too. */
class CountedClient extends pg.Client {
  constructor(config?: pg.ClientConfig) {
    super(config);
    const isOfStore = (config?.application_name ?? config?.fallback_application_name) === "cairn";
    this.query = new Proxy(this.query, {
      apply(query, client, given) {
        counts[isOfStore ? "ofStore" : "ofPool"]++;
        return Reflect.apply(query, client, given);
      },
    });
    if (!isOfStore) return;
    this.once("connect", () => {
      counts.connections = Math.max(counts.connections, storeClients.add(this).size);
    });
    this.once("end", () => storeClients.delete(this));
    // The successor of a connection that the store has closed may be ready a moment before the server confirms that.
    this.end = new Proxy(this.end, {
      apply(end, client, given) {
        storeClients.delete(client);
        return Reflect.apply(end, client, given);
      },
    });
  }
}

const pool = new pg.Pool({
  ...JSON.parse(String(process.argv[2])),
  Client: CountedClient,
  max: 24,
  idleTimeoutMillis: 0,
});
let shop: Shop;
let progress = { paid: 0, lastAtMs: 0 };

const commands = {
  async open(setup: Setup): Promise<void> {
    shop = await shops[setup.way](pool, setup);
    progress = { paid: 0, lastAtMs: 0 };
  },
  /** Returns when it began. */
  async place(numbers: readonly number[], atOnce: number): Promise<number> {
    const startMs = nowMs();
    await repeat(numbers.length, atOnce, (i) => shop.place(Number(numbers[i])));
    return startMs;
  },
  async handle(atOnce: number): Promise<void> {
    await shop.handle(atOnce, () => {
      progress = { paid: progress.paid + 1, lastAtMs: nowMs() };
    });
  },
  progress: async () => progress,
  peakMegabytes: async () => process.resourceUsage().maxRSS / 1_000,
  /** Returns the counts since its last call. */
  async takeCounts(): Promise<Counts> {
    const taken = { ...counts };
    Object.assign(counts, { ofPool: 0, ofStore: 0, connections: storeClients.size });
    return taken;
  },
  finish: async () => void (await shop.finish()),
  left: (queue: string) => shop.left(queue),
  close: async () => void (await shop.close()),
};

export type Commands = typeof commands;

serveCommands(commands);

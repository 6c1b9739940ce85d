/** One process of the application. It counts the round trips of all its connections, including those that a queue opens itself. */
import { monitorEventLoopDelay, PerformanceObserver } from "node:perf_hooks";
import pg from "pg";
import { order } from "../peers/stage.ts";
import { nowMs, serveCommands } from "../support/commands.ts";
import { type Setup, ways } from "./ways.ts";

let trips = 0;
pg.Client.prototype.query = new Proxy(pg.Client.prototype.query, {
  apply(query, client, given) {
    trips++;
    return Reflect.apply(query, client, given);
  },
});

const setup: Setup = JSON.parse(String(process.argv[2]));
const waitsMs: number[] = [];
const place = await ways[setup.way](new pg.Pool({ connectionString: setup.url }), setup, ({ sentAtMs }) => {
  if (sentAtMs !== undefined) waitsMs.push(nowMs() - sentAtMs);
});

/** These observers cost CPU time, so they run only where they are needed. */
const blocks = monitorEventLoopDelay({ resolution: 2 });
let longestPauseMs = 0;
const pauses = new PerformanceObserver((list) => {
  longestPauseMs = Math.max(longestPauseMs, ...list.getEntries().map(({ duration }) => duration));
});

const commands = {
  place: async (queue: string, n: number) => void (await place(queue, { ...order, n, sentAtMs: nowMs() })),
  totals() {
    const { user, system } = process.cpuUsage();
    return { trips, cpuMs: (user + system) / 1_000 };
  },
  takeWaitsMs: () => waitsMs.splice(0),
  watchBlocks() {
    blocks.enable();
    pauses.observe({ type: "gc" });
  },
  longestBlockMs: () => blocks.max / 1e6,
  longestPauseMs: () => longestPauseMs,
};

export type Commands = typeof commands;

serveCommands(commands);

import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { howToInstall, serverProgramOf } from "../../test/support/needs/mysql.ts";
import { type Server, titles } from "./databases.ts";
import { type Processes, startProcesses } from "./processes.ts";
import { type Contents, findMistakes } from "./proof.ts";
import { findPython } from "./python.ts";

const helpText = `Usage: npm run example:services -- [--kills N] [--warehouse mysql|mariadb|postgres]

Runs a Node shop on PostgreSQL, a Python warehouse on another database, and Cairn, on temporary
data. While customers order, it kills these five with \`kill -9\`, in random order and at random
moments. In between, it deletes Cairn's data, restores an old backup, and runs \`cairn reconcile\`.
Then it counts the rows of both databases. The exit code is 0 only if each order has exactly one
parcel in the warehouse, and exactly one shipment in the shop.

  --kills N         how often each of the five is killed, and Cairn is restored (default: 2)
  --warehouse NAME  the warehouse's database (default: the first of the three that is installed)
`;

const CUSTOMERS = 4;
/** Customers wait while so many orders are not shipped, or else a slow machine would fall ever further behind. */
const MOST_OPEN_ORDERS = 200;
/** Longer than a lease and a round of recovery together. */
const STUCK_AFTER_MS = 180_000;
/** The exit code after Ctrl-C. */
const INTERRUPTED = 130;

/** In a terminal, the next line replaces one that ends in `\r`. */
const say = (line: string, end = "\n") => process.stdout.write(`${process.stdout.isTTY ? "\x1b[K" : ""}${line}${end}`);

const countsOf = ({ orders, parcels, shipments }: Contents): string =>
  `${orders.length} orders, ${parcels.length} parcels, ${shipments.length} shipments`;

/** At the last count. */
let openOrders = 0;

async function main(): Promise<void> {
  const { kills, warehouse, help } = readArguments();
  if (help) return void process.stdout.write(helpText);
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, () => process.exit(INTERRUPTED));
  const server = warehouse ?? installedServer();
  const python = await findPython(server === "postgres" ? "postgres" : "mysql", say);
  say(`starting Cairn, a Node shop on PostgreSQL, and a Python warehouse on ${titles[server]}…`);
  const processes = await startProcesses(server, python, fail);

  const closing = new AbortController();
  const customers = Array.from({ length: CUSTOMERS }, () => keepOrdering(processes.shopUrl, closing.signal));
  const victims = shuffled(processes.victims.flatMap((victim) => Array.from({ length: kills }, () => victim)));
  // Once orders have come the whole way, the store knows that both databases keep a redo log.
  await waitForTraffic(processes);
  for (const [i, victim] of victims.entries()) {
    await processes.backUp();
    const contents = await waitForTraffic(processes);
    say(`${countsOf(contents).padEnd(44)} kill -9 (${i + 1}/${victims.length}): ${victim.name}`);
    await victim.kill();
  }
  await waitForTraffic(processes);
  closing.abort();
  const confirmed = (await Promise.all(customers)).flat();

  say("waiting for the last jobs: those of a killed process can take a minute…");
  const contents = await watch(processes, ({ unfinished }) => unfinished === 0);
  const { orders, parcels, shipments } = contents;
  say(`the shop's PostgreSQL has ${orders.length} orders and ${shipments.length} shipments`);
  say(`the warehouse's ${titles[server]} has ${parcels.length} parcels`);
  const mistakes = findMistakes(contents, confirmed);
  if (mistakes.length > 0) throw new Error(`${mistakes.join("\n")}\n${processes.output()}`);
  say(`after ${victims.length} kills and ${kills} restores, every order has exactly one parcel and one shipment`);
  await processes.stop();
}

/** Returns the orders that the shop has confirmed. */
async function keepOrdering(shopUrl: string, closing: AbortSignal): Promise<readonly number[]> {
  const confirmed: number[] = [];
  for (; !closing.aborted; await sleep(randomInt(400))) {
    if (openOrders > MOST_OPEN_ORDERS) continue;
    const answer = await fetch(shopUrl, { method: "POST", body: "tea" })
      .then((response) => response.text())
      .catch(() => "");
    const [, order] = /^order (\d+)\n/.exec(answer) ?? [];
    if (order !== undefined) confirmed.push(Number(order));
  }
  return confirmed;
}

/** Waits until a random number of further orders has come the whole way, so that each kill meets programs at work. */
async function waitForTraffic(processes: Processes): Promise<Contents> {
  const before = await watch(processes, () => true);
  const more = randomInt(1, 30);
  const hasMoved = (now: Contents): boolean =>
    (["orders", "parcels", "shipments"] as const).every((rows) => now[rows].length >= before[rows].length + more);
  const contents = await watch(processes, hasMoved);
  if (!hasMoved(contents)) throw new Error(`the work is stuck at ${countsOf(contents)}\n${processes.output()}`);
  return contents;
}

/** Shows the counts until they fit, or until no shipment has arrived for too long. */
async function watch(processes: Processes, fits: (contents: Contents) => boolean): Promise<Contents> {
  let shipments = 0;
  let movedAtMs = performance.now();
  for (; ; await sleep(randomInt(300))) {
    const isStuck = performance.now() - movedAtMs > STUCK_AFTER_MS;
    // The first read after a kill may find a broken connection.
    const contents = await processes.read().catch((error: unknown) => (isStuck ? fail(error) : undefined));
    if (contents === undefined) continue;
    openOrders = contents.orders.length - contents.shipments.length;
    if (isStuck || fits(contents)) return contents;
    if (process.stdout.isTTY) say(countsOf(contents), "\r");
    if (contents.shipments.length > shipments) movedAtMs = performance.now();
    shipments = contents.shipments.length;
  }
}

const shuffled = <T>(items: readonly T[]): readonly T[] =>
  items
    .map((item) => ({ item, place: Math.random() }))
    .sort((a, b) => a.place - b.place)
    .map(({ item }) => item);

function installedServer(): Server {
  const found = (["mysql", "mariadb"] as const).find(serverProgramOf);
  if (found === undefined) {
    say("found neither MySQL nor MariaDB, so the warehouse gets a PostgreSQL of its own");
    say(`to use MySQL, set MYSQL_BIN to the folder of mysqld; for MariaDB on Debian: ${howToInstall.mariadb}`);
  }
  return found ?? "postgres";
}

function readArguments(): { readonly kills: number; readonly warehouse: Server | undefined; readonly help: boolean } {
  const { kills, warehouse, help } = parseArgs({
    options: {
      kills: { type: "string", default: "2" },
      warehouse: { type: "string" },
      help: { type: "boolean", short: "h", default: false },
    },
  }).values;
  if (!/^\d+$/.test(kills)) throw new Error("--kills must be a whole number from 0");
  if (warehouse !== undefined && !Object.hasOwn(titles, warehouse)) {
    throw new Error("--warehouse must be mysql, mariadb or postgres");
  }
  return { kills: Number(kills), warehouse: warehouse as Server | undefined, help };
}

function fail(error: unknown): never {
  process.stderr.write(`example: ${error instanceof Error ? error.message : error}\n`);
  process.exit(1);
}

await main().catch(fail);

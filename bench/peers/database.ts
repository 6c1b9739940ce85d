/** Compares a service whose store is in the application's PostgreSQL with the last release, and with a service on SQLite. */
import type pg from "pg";
import { type Service, startService } from "../../test/support/servers/service.ts";
import { loadLastRelease } from "../support/last-release.ts";
import { compareRates, headOf, RATE_WIDTHS } from "../support/rates-beside-release.ts";
import { lineOf } from "../support/table.ts";
import { chosen, type Measure, scaled } from "./contest.ts";
import { peaksOf } from "./memory.ts";
import { queueContests } from "./queues.ts";
import { type Defer, metered, newName, type Stage, startStage, withStops } from "./stage.ts";
import { transactionContests } from "./transactions.ts";

interface DatabaseOptions {
  /** Only the rows whose name matches this regular expression. */
  readonly only?: string | undefined;
  readonly scale?: number;
  readonly mostRounds?: number;
}

const BACKLOG = 20_000;
/** For ten times the backlog. */
const MOST_MEMORY_RATIO = 1.5;

/** Prints a table in Markdown, and the memory below it. False if a limit is missed. */
export const measureDatabase = (
  print: (line: string) => void,
  { only, scale = 1, mostRounds }: DatabaseOptions,
): Promise<boolean> =>
  withStops(async (defer) => {
    const wanted = chosen([...works, { name: "memory" }], only).map(({ name }) => name);
    // Each has a PostgreSQL of its own, because an outbox belongs to one store.
    const onFile = await startStage(scale, defer);
    const inDatabase = await startStage(scale, defer, startBeside);
    const released = await startReleased(scale, defer);
    print(lineOf(RATE_WIDTHS, ["work", ...headOf("SQLite")]));
    print(lineOf(RATE_WIDTHS));
    let areMet = true;
    for (const { name, measure } of works.filter((work) => wanted.includes(work.name))) {
      const rateOn = (stage: Stage) => async () => (await measure(stage)).value;
      const rates = { base: rateOn(released), today: rateOn(inDatabase), other: rateOn(onFile) };
      const { cells, isMet } = await compareRates(rates, mostRounds);
      print(lineOf(RATE_WIDTHS, [name, ...cells]));
      areMet &&= isMet;
    }
    return wanted.includes("memory") ? (await measureMemory(print, inDatabase)) && areMet : areMet;
  });

const measureMemory = async (print: (line: string) => void, stage: Stage): Promise<boolean> => {
  const peakWith = async (backlog: number): Promise<number> => {
    const messages = scaled(stage, backlog);
    const { service } = await peaksOf(messages, () => startBeside(stage.pool));
    print(`The service needs ${service.toFixed(0)} MB for a backlog of ${messages.toLocaleString("en")}.`);
    return service;
  };
  print("");
  const small = await peakWith(BACKLOG);
  const isMet = (await peakWith(10 * BACKLOG)) <= MOST_MEMORY_RATIO * small;
  if (!isMet) print(`That is more than ${MOST_MEMORY_RATIO} times as much.`);
  return isMet;
};

/** A new store in the pool's database. `root` is the folder of another version's code. */
const startBeside = ({ options: { user, host, port, database } }: pg.Pool, root?: string): Promise<Service> =>
  startService({
    env: {
      CAIRN_DATABASE: `postgres://${user}@${host}:${port}/${database}`,
      CAIRN_TABLE: newName(),
      DYNAMODB_ENDPOINT: undefined,
      SQS_ENDPOINT: undefined,
    },
    ...(root && { root }),
  });

/** The client and the service of the last release. */
const startReleased = async (scale: number, defer: Defer): Promise<Stage> => {
  const { root, released } = await loadLastRelease(defer);
  const stage = await startStage(scale, defer);
  const service = await startBeside(stage.pool, root);
  defer(service.stop);
  return { ...stage, ...metered(new released.Cairn({ url: service.baseUrl })), withPostgres: released.withPostgres };
};

/** One way of a contest with the peers. With `share` of its messages, a round takes about half a second. */
const wayOf = (contest: string, way: string, share: number): Measure => {
  const measure = [...transactionContests, ...queueContests].find(({ name }) => name === contest)?.ways[way];
  if (measure === undefined) throw new Error(`the contest "${contest}" has no way "${way}"`);
  return (stage) => measure({ ...stage, scale: stage.scale * share });
};

const works: readonly { readonly name: string; readonly measure: Measure }[] = [
  { name: "outbox", measure: wayOf("a row and a message, 20 at once", "Cairn, outbox", 0.5) },
  { name: "plain sends", measure: wayOf("plain send, 32 at once", "Cairn", 0.25) },
  { name: "batches", measure: wayOf("take 100 messages and write their rows, 2 at once", "Cairn", 0.3) },
  { name: "db.consume", measure: wayOf("take a message and write a row, 20 at once", "Cairn", 0.25) },
];

/** Compares a service whose store is in the application's PostgreSQL with one on SQLite. */
import type pg from "pg";
import { type Service, startService } from "../../test/support/servers/service.ts";
import { lineOf } from "../support/table.ts";
import { type Contest, chosen, type Measure, scaled } from "./contest.ts";
import { peaksOf } from "./memory.ts";
import { run } from "./peers.ts";
import { queueContests } from "./queues.ts";
import { newName, type Stage, startStage, withStops } from "./stage.ts";
import { transactionContests } from "./transactions.ts";

interface DatabaseOptions {
  /** Only the rows whose name matches this regular expression. */
  readonly only?: string | undefined;
  readonly scale?: number;
  readonly rounds?: number;
}

/** Its second way is compared with its first. */
interface Row {
  readonly name: string;
  readonly target: { readonly least: number } | { readonly most: number };
  readonly contest: (inDatabase: Stage) => Omit<Contest, "name">;
}

const BACKLOG = 20_000;
const WIDTHS = [12, 30, 30, 5, 20];

/** Prints a table in Markdown. False if a row misses its target. */
export const measureDatabase = (
  print: (line: string) => void,
  { only, scale = 1, rounds = 5 }: DatabaseOptions,
): Promise<boolean> =>
  withStops(async (defer) => {
    const wanted = chosen(rows, only);
    // Each has a PostgreSQL of its own, because an outbox belongs to one store.
    const [onFile, inDatabase] = [await startStage(scale, defer), await startStage(scale, defer, startBeside)];
    print(lineOf(WIDTHS, ["work", "base", "result", "ratio", "target"]));
    print(lineOf(WIDTHS));
    let areMet = true;
    for (const { name, target, contest } of wanted) {
      const { unit, ways } = contest(inDatabase);
      const results = await run(onFile, { name, unit, ways }, rounds);
      const ratio = Number(results[1]?.value) / Number(results[0]?.value);
      const [isMet, bound] =
        "least" in target ? [ratio >= target.least, `≥ ${target.least}`] : [ratio <= target.most, `≤ ${target.most}`];
      const figures = results.map(({ way, value }) => `${way}: ${Math.round(value).toLocaleString("en")} ${unit}`);
      print(lineOf(WIDTHS, [name, ...figures, ratio.toFixed(2), isMet ? bound : `${bound}: missed`]));
      areMet &&= isMet;
    }
    return areMet;
  });

/** A new store in the pool's database. */
const startBeside = ({ options: { user, host, port, database } }: pg.Pool): Promise<Service> =>
  startService({
    env: {
      CAIRN_DATABASE: `postgres://${user}@${host}:${port}/${database}`,
      CAIRN_TABLE: newName(),
      DYNAMODB_ENDPOINT: undefined,
      SQS_ENDPOINT: undefined,
    },
  });

/** One way of a contest with the peers, on both stores. `share` of its messages keeps the whole run below four minutes. */
const rate = (contest: string, way: string, share: number): Row["contest"] => {
  const measure = [...transactionContests, ...queueContests].find(({ name }) => name === contest)?.ways[way];
  if (measure === undefined) throw new Error(`the contest "${contest}" has no way "${way}"`);
  return (inDatabase) => ({
    unit: "a second",
    ways: {
      SQLite: (onFile) => measure({ ...onFile, scale: onFile.scale * share }),
      PostgreSQL: ({ scale }) => measure({ ...inDatabase, scale: scale * share }),
    },
  });
};

const memory: Row["contest"] = (inDatabase) => ({
  unit: "MB",
  ways: Object.fromEntries(
    [BACKLOG, 10 * BACKLOG].map((size): [string, Measure] => {
      const messages = scaled(inDatabase, size);
      return [
        `backlog of ${messages.toLocaleString("en")}`,
        async () => ({ value: (await peaksOf(messages, () => startBeside(inDatabase.pool))).service }),
      ];
    }),
  ),
});

const rows: readonly Row[] = [
  { name: "outbox", target: { least: 0.9 }, contest: rate("a row and a message, 20 at once", "Cairn, outbox", 1) },
  { name: "plain sends", target: { least: 0.8 }, contest: rate("plain send, 32 at once", "Cairn", 0.5) },
  {
    name: "batches",
    target: { least: 0.6 },
    contest: rate("take 100 messages and write their rows, 2 at once", "Cairn", 0.6),
  },
  {
    name: "db.consume",
    target: { least: 0.5 },
    contest: rate("take a message and write a row, 20 at once", "Cairn", 0.5),
  },
  { name: "memory", target: { most: 1.5 }, contest: memory },
];

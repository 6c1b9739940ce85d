/** Waiting for other transactions helps a steady load. This shows whether it harms applications that have none. */
import * as client from "../../client/src/index.ts";
import * as postgres from "../../client/src/postgres.ts";
import { lastRelease } from "../../test/system/upgrade/releases.ts";
import { chosen } from "../peers/contest.ts";
import { type Defer, startOnFile, startPool, withStops } from "../peers/stage.ts";
import { loadLastRelease } from "../support/last-release.ts";
import { percentile } from "../support/rate.ts";
import { isMet, type Limit, mediansOf, type Pair, untilClear } from "../support/rounds.ts";
import { lineOf } from "../support/table.ts";
import { type Run, runApplication, TABLES, type Version } from "./application.ts";
import { cases } from "./cases.ts";

interface UntidyOptions {
  /** Only the cases whose name matches this regular expression. */
  readonly only?: string | undefined;
  readonly mostRounds?: number;
  /** The length of one run. */
  readonly ms?: number;
}

const LEAST_RATIO = 0.9;
/** The p99 may exceed the release's by either of these. */
const [P99_RATIO, P99_MS] = [1.1, 15];
const WIDTHS = [37, 16, 14, 5, 15, 13, 6, 14];

/** Prints a table in Markdown, and returns whether each case keeps up with the last release. */
export const measureUntidy = (
  print: (line: string) => void,
  { only, mostRounds, ms = 700 }: UntidyOptions,
): Promise<boolean> =>
  withStops(async (defer) => {
    const some = chosen(cases, only);
    const pool = await startPool(10, defer);
    await pool.query(TABLES);
    const versions = await startVersions(defer);
    for (const version of [versions.base, versions.today]) {
      await runApplication(version, pool, { name: "warm-up", atOnce: 10, consumes: true }, 5 * ms, 0);
      await runApplication(version, pool, { name: "warm-up", atOnce: 4 }, 3 * ms, 0);
    }
    const head = [`${lastRelease} a second`, "today a second", "ratio", `${lastRelease} p99, ms`, "today p99, ms"];
    print(lineOf(WIDTHS, ["application", ...head, "rounds", "verdict"]));
    print(lineOf(WIDTHS));
    let areMet = true;
    for (const one of some) {
      const measureOf = (version: Version) => async (round: number) =>
        summaryOf(await runApplication(version, pool, one, ms, round));
      const measure = { base: measureOf(versions.base), today: measureOf(versions.today) };
      const pairs = await untilClear(measure, Object.values(limits), mostRounds);
      const rates = mediansOf(pairs.map(({ base, today }) => ({ base: base.perSecond, today: today.perSecond })));
      const p99s = mediansOf(pairs.map(({ base, today }) => ({ base: base.p99Ms, today: today.p99Ms })));
      const missed = missedIn(pairs);
      print(
        lineOf(WIDTHS, [
          one.name,
          ...[rates.base, rates.today].map((perSecond) => perSecond.toFixed(0)),
          rates.ratio.toFixed(2),
          ...[p99s.base, p99s.today].map((p99Ms) => (Number.isNaN(p99Ms) ? "" : p99Ms.toFixed(1))),
          String(pairs.length),
          missed.length === 0 ? "met" : `missed: ${missed.join(", ")}`,
        ]),
      );
      areMet &&= missed.length === 0;
    }
    return areMet;
  });

interface Summary {
  readonly perSecond: number;
  /** NaN for a consumer. */
  readonly p99Ms: number;
}

const limits: Readonly<Record<string, Limit<Summary>>> = {
  rate: ({ base, today }) => today.perSecond >= LEAST_RATIO * base.perSecond,
  p99: ({ base, today }) =>
    Number.isNaN(today.p99Ms) || today.p99Ms <= Math.max(P99_RATIO * base.p99Ms, base.p99Ms + P99_MS),
};

/** The names of the limits that today's code misses. */
export const missedIn = (pairs: readonly Pair<Summary>[]): readonly string[] =>
  Object.entries(limits).flatMap(([name, limit]) => (isMet(pairs, limit) ? [] : [name]));

const summaryOf = ({ perSecond, tookMs }: Run): Summary => ({
  perSecond,
  p99Ms: percentile(
    tookMs.toSorted((a, b) => a - b),
    0.99,
  ),
});

/** The last release, and today's code. */
const startVersions = async (defer: Defer): Promise<Pair<Version>> => {
  const { root, released } = await loadLastRelease(defer);
  const start = async ({ Cairn, withPostgres }: typeof released, schema: string, folder?: string): Promise<Version> => {
    const service = await startOnFile(folder);
    defer(service.stop);
    return { cairn: new Cairn({ url: service.baseUrl }), withPostgres, schema };
  };
  return { base: await start(released, "released", root), today: await start({ ...client, ...postgres }, "today") };
};

/**
 * Most applications run one or a few transactions at a time, which can share no calls. This measures their rates beside pg-boss and the
 * last release. Each setup has a service of its own, and all share one PostgreSQL.
 */
import { Cairn } from "../../client/src/index.ts";
import { OTHER_HOST, onOtherHost, resolveOtherHost } from "../../test/support/http/other-host.ts";
import { lastRelease } from "../../test/system/upgrade/releases.ts";
import { loadLastRelease } from "../support/last-release.ts";
import { lineOf } from "../support/table.ts";
import { type Contest, chosen, type Measure, median } from "./contest.ts";
import { run } from "./peers.ts";
import { type Defer, metered, newName, type Stage, startOnFile, startStage, withStops } from "./stage.ts";
import { consuming, sending } from "./transactions.ts";

interface AloneOptions {
  /** Only the work whose name matches this regular expression. */
  readonly only?: string | undefined;
  readonly scale?: number;
  readonly rounds?: number;
}

interface Work {
  readonly name: string;
  readonly withBoss: Measure;
  readonly withCairn: Measure;
}

interface Setup {
  readonly name: string;
  /** The row that this one is compared with: the last release on the same host, with the same history. */
  readonly base?: string;
  readonly client: Partial<Stage>;
}

/** V8 needs several hundred transactions to optimize their code. */
const WARM_UP_ROUNDS = 6;

const WIDTHS = [36, 30, 8, 9, 10, 5];

/** Prints a table in Markdown. */
export const measureAlone = (
  print: (line: string) => void,
  { only, scale = 1, rounds = 21 }: AloneOptions,
): Promise<void> =>
  withStops(async (defer) => {
    const some = chosen(works, only);
    const stage = await startStage(scale, defer);
    const setups = await startSetups(defer);
    print(lineOf(WIDTHS, ["work", "way", "a second", "× pg-boss", `× ${lastRelease}`, "calls"]));
    print(lineOf(WIDTHS));
    for (const { name, withBoss, withCairn } of some) {
      const ways: Record<string, Measure> = { "pg-boss": withBoss };
      for (const setup of setups) ways[setup.name] = (shared) => withCairn({ ...shared, ...setup.client });
      for (const measure of Object.values(ways)) await measure({ ...stage, scale: WARM_UP_ROUNDS * scale });
      const results = await run(stage, { name, unit: "a second", ways }, rounds);
      for (const [i, { way, value, values, used }] of results.entries()) {
        // The machine's speed changes within seconds, so only the rates of the same round compare.
        const ratioTo = (base: string | undefined): string => {
          const others = results.find((one) => one.way === base)?.values;
          return others ? median(values.map((one, round) => one / Number(others[round]))).toFixed(2) : "";
        };
        const more = i === 0 ? [] : [ratioTo("pg-boss"), ratioTo(setups[i - 1]?.base), used.calls.toFixed(2)];
        print(lineOf(WIDTHS, [i === 0 ? name : "", way, value.toFixed(0), ...more]));
      }
    }
  });

const startSetups = async (defer: Defer): Promise<readonly Setup[]> => {
  defer(resolveOtherHost());
  const { root, released } = await loadLastRelease(defer);
  const start = async (history: string, folder?: string): Promise<string> => {
    const service = await startOnFile(folder, { CAIRN_HISTORY: history, CAIRN_ALLOW_HOST: OTHER_HOST });
    defer(service.stop);
    return service.baseUrl;
  };
  const today = (url: string): Partial<Stage> => ({ ...metered(new Cairn({ url })), schema: newName() });
  const old = (url: string): Partial<Stage> => ({
    ...metered(new released.Cairn({ url })),
    withPostgres: released.withPostgres,
    schema: newName(),
  });
  const bare = `${lastRelease}, no history`;
  const elsewhere = `${lastRelease}, other host`;
  return [
    { name: bare, client: old(await start("off", root)) },
    { name: "today, no history", base: bare, client: today(await start("off")) },
    { name: lastRelease, client: old(await start("all", root)) },
    { name: "today", base: lastRelease, client: today(await start("all")) },
    { name: elsewhere, client: old(onOtherHost(await start("all", root))) },
    { name: "today, other host", base: elsewhere, client: today(onOtherHost(await start("all"))) },
  ];
};

const workOf = (name: string, { ways }: Contest, way: string): Work => {
  const { "pg-boss": withBoss, [way]: withCairn } = ways;
  if (withBoss === undefined || withCairn === undefined) throw new Error(`"${name}" lacks pg-boss or "${way}"`);
  return { name, withBoss, withCairn };
};

/** A round takes about half a second. Four at a time come first, because they warm the services up sooner. */
const works: readonly Work[] = [4, 1].flatMap((atOnce) => {
  const messages = atOnce === 1 ? 80 : 120;
  return [
    workOf(`a sender with the outbox, ${atOnce} at once`, sending(atOnce, 2 * messages), "Cairn, outbox"),
    workOf(`a handler with a backlog, ${atOnce} at once`, consuming(1, atOnce, messages), "Cairn"),
    workOf(`a sender in two phases, ${atOnce} at once`, sending(atOnce, messages), "Cairn, two phases"),
  ];
});

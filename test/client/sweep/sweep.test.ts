// tags: slow needs-time nightly-on-mariadb nightly-on-mysql
/** Injects faults at each statement that the real drivers and ORMs send. See `README.md` in this folder. */
import { appendFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, it, vi } from "vitest";
import { isFull, isLong, SWEEP_PIECES } from "../../support/suite/size.ts";
import { root } from "../../support/suite/tags.ts";
import { LONG_LIMIT_MS } from "../../support/suite/time-limit.ts";
import { generatedPrisma } from "../support/prisma.ts";
import { useShops } from "../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../support/side-by-side.ts";
import { byDialect, databaseName } from "../support/sql/database.ts";
import { Bench, type Result } from "./bench.ts";
import { type AdapterName, adapterNames, type Case, caseOf, flowsOf, nameOf } from "./cases.ts";
import { isKnownLimit } from "./limits.ts";
import { firstFaults, type Handled, sampleOfFirsts, sampleOfSeconds, secondFaults, withoutRepeats } from "./plan.ts";

/** The name of a case, or its beginning. */
const { CASE = "", SWEEP_PIECE } = process.env;
const isWhole = isFull || CASE !== "";
const adapters = adapterNames
  .filter((_, i) => SWEEP_PIECE === undefined || (i % SWEEP_PIECES) + 1 === Number(SWEEP_PIECE))
  .filter((adapter) => isChosen(`${adapter} / `));
/** For each adapter. Cases mostly wait. */
const BENCHES = byDialect({ postgres: SWEEP_PIECE ? 7 : isWhole ? 3 : 1, mysql: isWhole ? 8 : 2 });
/** The whole sweep has thousands of cases, and each has its own limit. */
const limit = isWhole ? { timeout: 8 * LONG_LIMIT_MS } : {};
const report = join(root, `reports/sweep-${databaseName}${SWEEP_PIECE ? `-${SWEEP_PIECE}` : ""}.jsonl`);

useSideBySide();
vi.setConfig({ maxConcurrency: adapterNames.length });
const newShop = useShops();

beforeAll(async () => {
  await generatedPrisma(byDialect({ postgres: "postgresql", mysql: "mysql" }));
  mkdirSync(join(root, "reports"), { recursive: true });
  writeFileSync(report, "");
});

it.concurrent.each(adapters)("%s keeps rows and messages together, and leaves nothing open", limit, async (adapter) => {
  const idle: Bench[] = [];
  const failures: string[] = [];
  const run = async (one: Case): Promise<Result> => {
    const bench = idle.pop() ?? (await newBench(adapter));
    const startMs = performance.now();
    const result = await bench.run(one);
    if (!bench.isClosed) idle.push(bench);
    const [name, { violations, isReached }] = [nameOf(one), result];
    const ms = Math.round(performance.now() - startMs);
    appendFileSync(report, `${JSON.stringify({ name, isReached, ms, violations: Object.fromEntries(violations) })}\n`);
    for (const [kind, detail] of violations)
      if (!isKnownLimit(one, kind, detail)) failures.push(`${kind}: ${detail}\n  CASE="${name}"`);
    return result;
  };
  const runAll = async (cases: readonly Case[]): Promise<ReadonlyMap<Case, Result>> => {
    const results = new Map<Case, Result>();
    const waiting = cases.values();
    const work = async (): Promise<void> => {
      for (const one of waiting) {
        const result = await run(one);
        results.set(one, result.isReached || result.violations.size > 0 ? result : await run(one));
      }
    };
    await Promise.all(Array.from({ length: BENCHES }, work));
    return results;
  };

  if (/ #\d+$/.test(CASE)) {
    expect((await run(caseOf(CASE))).isReached, "whether the call has got to its faults").toBe(true);
    return expect(failures.join("\n")).toBe("");
  }

  const flows = flowsOf(adapter).filter((flow) => isChosen(`${adapter} / ${flow} / `));
  const recorded = [...(await runAll(flows.map((flow) => ({ adapter, flow, faults: [] }))))];
  const undisturbed = new Map(recorded.map(([{ flow }, { seen }]) => [flow, seen[0] ?? []]));
  for (const statements of undisturbed.values())
    expect(statements.map(({ text }) => text).join("\n")).toMatch(/commit;?$/im);

  const all = recorded
    .flatMap(([one, { seen }]) => firstFaults(one, seen[0] ?? [], CASE !== ""))
    .filter((one) => isChosen(nameOf(one)));
  const firsts = await runAll(
    CASE !== "" || (isFull && isLong) ? all : isFull ? withoutRepeats(all) : sampleOfFirsts(all),
  );
  const handled = [...firsts].map(
    ([first, { seen }]): Handled => ({ first, after: seen[1] ?? [], undisturbed: undisturbed.get(first.flow) ?? [] }),
  );
  const seconds = secondFaults(handled);
  await runAll(isWhole ? seconds : sampleOfSeconds(seconds));

  expect(failures.join("\n")).toBe("");
  expect([...firsts.values()].some(({ isReached }) => isReached)).toBe(true);
});

function isChosen(name: string): boolean {
  return name.startsWith(CASE) || CASE.startsWith(name);
}

/** Processes that all load their ORMs at once would use up the time of their first case. So two lines take turns. */
const starting: Promise<unknown>[] = [Promise.resolve(), Promise.resolve()];

function newBench(adapter: AdapterName): Promise<Bench> {
  const start = async (): Promise<Bench> => {
    const bench = await Bench.open(await newShop());
    onTestFinished(() => bench.close());
    // A schema's first hand-over has one more statement, and a process's first call is slow.
    expect((await bench.run({ adapter, flow: "hand-over", faults: [] })).violations).toEqual(new Map());
    return bench;
  };
  const bench = (starting.shift() as Promise<unknown>).then(start, start);
  starting.push(bench);
  return bench;
}

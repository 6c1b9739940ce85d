/**
 * Finds tests that fail with a bug and pass without it. Most bugs are caught by the test that was noted for them, so all noted tests
 * first run without a bug, in shared workers. Each bug then needs one run, with a short time limit. A failure that this limit may have
 * caused must be confirmed. In any doubt, the search goes on with the usual limits.
 */
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { withSnapshot } from "../support/suite/snapshot.ts";
import { type Bug, compileErrorOf, withBug } from "./bug.ts";
import { isOfPytest, runPytest } from "./pytest.ts";
import { environmentIn, type Outcome, type Results, type RunOptions, type Test, Vitest } from "./vitest.ts";

/** The tests that pass without a bug, by `keyOf`, each with its duration in milliseconds. */
export type Baseline = ReadonlyMap<string, number>;

/** The short limit is this, plus twice the test's duration without a bug. */
const SHORT_LIMIT_MS = 5_000;

/** Above this, a second failure and a control would take longer than one failure with the usual limit. */
const LONGEST_SHORT_LIMIT_MS = 25_000;

/** It writes to the tree, which must be a copy. */
export class Search {
  readonly #copy: string;
  readonly #warn: (text: string) => void;
  /** It starts with its first run, because most bugs in Python need only pytest. */
  #vitest: Vitest | undefined;
  readonly #passing = new Map<string, boolean>();

  constructor(copy: string, warn: (text: string) => void) {
    this.#copy = copy;
    this.#warn = warn;
  }

  /** A test may pass only after another of its file. So each round has one test of each file, as the run with a bug has. */
  async baselineOf(tests: readonly Test[]): Promise<Baseline> {
    const distinct = new Map(tests.map((test) => [keyOf(test), test])).values();
    const byFile = [...Map.groupBy(distinct, ({ file }) => file).values()];
    const baseline = new Map<string, number>();
    while (byFile.some(({ length }) => length > 0)) {
      const round = byFile.flatMap((remaining) => remaining.shift() ?? []);
      const results = await this.#run(round, { pastFailures: true });
      for (const test of round) {
        const own = results.filter(({ file }) => file === test.file);
        if (havePassed(own)) baseline.set(keyOf(test), Math.max(...own.map(({ durationMs }) => durationMs)));
      }
    }
    return baseline;
  }

  /** Tries the known test and its file, then each suite's files. Undefined if the bug escapes. */
  async catcherOf(
    bug: Bug,
    suites: readonly (readonly string[])[],
    known?: Test,
    baseline?: Baseline,
  ): Promise<Test | undefined> {
    await this.#refuseIfBroken(bug);
    const isWanted = known !== undefined && suites.flat().includes(known.file);
    if (isWanted && (await this.#catchesQuickly(known, bug, baseline?.get(keyOf(known))))) return known;
    if (isWanted && (await this.#catches(known, bug))) return known;
    if (isWanted) this.#warn(`the noted test of ${known.file} has not caught ${bug.name}: trying the others`);
    const mayCatch = (file: string): boolean => file !== known?.file && (bug.file.endsWith(".py") || !isOfPytest(file));
    const others = suites.map((files) => files.filter(mayCatch));
    for (const files of isWanted ? [[known.file], ...others] : others) {
      const found = await this.#searchIn(files, bug);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  close(): void {
    this.#vitest?.close();
  }

  async #run(tests: readonly Test[], options: RunOptions = {}): Promise<Results> {
    const { python = [], node = [] } = Object.groupBy(tests, ({ file }) => (isOfPytest(file) ? "python" : "node"));
    const ofPytest = await runPytest(this.#copy, python, options);
    if (node.length === 0) return ofPytest;
    this.#vitest ??= new Vitest(this.#copy);
    return [...ofPytest, ...(await this.#vitest.run(node, options))];
  }

  async #refuseIfBroken(bug: Bug): Promise<void> {
    const isPython = bug.file.endsWith(".py");
    const error = isPython ? undefined : compileErrorOf(readFileSync(join(this.#copy, bug.file), "utf8"), bug);
    if (error !== undefined) throw new Error(`${bug.file} does not compile with ${bug.name}: ${error}`);
    const program = isPython ? "/usr/bin/python3" : process.execPath;
    // Node can't load the console's files, so they are bundled instead.
    const bundle = ["--eval", 'import("./console/build.ts").then(({ consoleFiles }) => consoleFiles())'];
    // A module of the Python package can't run alone, and the package imports only those that need no library.
    const ofPython = `import ast, sys; ast.parse(open("${bug.file}").read()); sys.path.insert(0, "python"); import cairn`;
    const ofNode = bug.file.startsWith("console/app/") ? bundle : [bug.file];
    const args = isPython ? ["-B", "-c", ofPython] : ofNode;
    const env = { ...environmentIn(this.#copy), ...withSnapshot() };
    const load = () => promisify(execFile)(program, args, { cwd: this.#copy, env });
    await this.#with(bug, load).catch(({ stderr }) => {
      throw new Error(`${bug.file} can't be loaded with ${bug.name}\n${stderr}`);
    });
  }

  async #catchesQuickly(test: Test, bug: Bug, usualMs: number | undefined): Promise<boolean> {
    if (usualMs === undefined) return false;
    const shortLimitMs = Math.round(SHORT_LIMIT_MS + 2 * usualMs);
    const isShort = shortLimitMs <= LONGEST_SHORT_LIMIT_MS;
    const failure = async (): Promise<Outcome | undefined> =>
      failureIn(await this.#with(bug, () => this.#run([test], isShort ? { shortLimitMs } : {})));
    const first = await failure();
    if (first === undefined) return false;
    // A timer may fire a little early.
    if (!isShort || first.durationMs < 0.9 * shortLimitMs) return true;
    // The machine may have been slow. So the test must now pass in half the time without the bug, and then fail with it again.
    const control = await this.#run([test], { shortLimitMs: shortLimitMs / 2 });
    return havePassed(control) && (await failure()) !== undefined;
  }

  async #searchIn(files: readonly string[], bug: Bug): Promise<Test | undefined> {
    if (files.length === 0) return undefined;
    const failed = failureIn(await this.#with(bug, () => this.#run(files.map((file) => ({ file })))));
    if (failed === undefined) return undefined;
    const { file, name } = failed;
    // It must fail a second time. A test that depends on earlier ones does that only with its whole file.
    for (const test of [{ file, name }, { file }]) if (await this.#catches(test, bug)) return test;
    this.#warn(`${file} is left out: "${name}" fails by chance, or also without ${bug.name}`);
    return this.#searchIn(
      files.filter((other) => other !== file),
      bug,
    );
  }

  async #catches(test: Test, bug: Bug): Promise<boolean> {
    const run = (): Promise<Results> => this.#run([test]);
    if (failureIn(await this.#with(bug, run)) === undefined) return false;
    const key = keyOf(test);
    if (!this.#passing.has(key)) this.#passing.set(key, havePassed(await run()));
    return this.#passing.get(key) === true;
  }

  /** The bug is written to the disk, so that it also reaches child processes and bundles. */
  async #with<T>(bug: Bug, work: () => Promise<T>): Promise<T> {
    const path = join(this.#copy, bug.file);
    const source = readFileSync(path, "utf8");
    const write = (text: string): void => {
      writeFileSync(path, text);
      this.#vitest?.noteChange(bug.file);
    };
    write(withBug(source, bug));
    try {
      return await work();
    } finally {
      write(source);
    }
  }
}

const keyOf = ({ file, name }: Test): string => `${file} ${name}`;

const failureIn = (results: Results): Outcome | undefined => results.find(({ hasFailed }) => hasFailed);

const havePassed = (results: Results): boolean => results.length > 0 && failureIn(results) === undefined;

import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Bug, compileErrorOf, withBug } from "./bug.ts";
import { type Results, runTests, type Test } from "./vitest.ts";

/** Finds tests that fail with a bug and pass without it. It writes to the tree, which must be a copy. */
export class Search {
  readonly #copy: string;
  readonly #warn: (text: string) => void;
  readonly #passing = new Map<string, boolean>();

  constructor(copy: string, warn: (text: string) => void) {
    this.#copy = copy;
    this.#warn = warn;
  }

  /** Tries the known test and its file, then each suite's files. Undefined if the bug escapes. */
  async catcherOf(bug: Bug, suites: readonly (readonly string[])[], known?: Test): Promise<Test | undefined> {
    const isPython = bug.file.endsWith(".py");
    const error = isPython ? undefined : compileErrorOf(readFileSync(join(this.#copy, bug.file), "utf8"), bug);
    if (error !== undefined) throw new Error(`${bug.file} does not compile with ${bug.name}: ${error}`);
    const program = isPython ? "/usr/bin/python3" : process.execPath;
    // Node can't load the console's files, so they are bundled instead.
    const bundle = ["--eval", 'import("./console/build.ts").then(({ consoleFiles }) => consoleFiles())'];
    const args = bug.file.startsWith("console/app/") ? bundle : [bug.file];
    const loaded = await this.#with(bug, () => spawnSync(program, args, { cwd: this.#copy }));
    if (loaded.status !== 0) throw new Error(`${bug.file} can't be loaded with ${bug.name}\n${loaded.stderr}`);
    const isWanted = known !== undefined && suites.flat().includes(known.file);
    if (isWanted && (await this.#catches(known, bug))) return known;
    if (isWanted) this.#warn(`the noted test of ${known.file} has not caught ${bug.name}: trying the others`);
    const others = suites.map((files) => files.filter((file) => file !== known?.file));
    for (const files of isWanted ? [[known.file], ...others] : others) {
      const found = await this.#searchIn(files, bug);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  async #searchIn(files: readonly string[], bug: Bug): Promise<Test | undefined> {
    if (files.length === 0) return undefined;
    const { failed } = await this.#with(bug, () => runTests(this.#copy, files));
    if (failed === undefined) return undefined;
    // It must fail a second time. A test that depends on earlier ones does that only with its whole file.
    for (const test of [failed, { file: failed.file }]) if (await this.#catches(test, bug)) return test;
    this.#warn(`${failed.file} is left out: "${failed.name}" fails by chance, or also without ${bug.name}`);
    return this.#searchIn(
      files.filter((file) => file !== failed.file),
      bug,
    );
  }

  async #catches({ file, name }: Test, bug: Bug): Promise<boolean> {
    const run = (): Promise<Results> => runTests(this.#copy, [file], name);
    if ((await this.#with(bug, run)).failed === undefined) return false;
    const key = `${file} ${name}`;
    if (!this.#passing.has(key)) {
      const { passed, failed } = await run();
      this.#passing.set(key, passed > 0 && failed === undefined);
    }
    return this.#passing.get(key) === true;
  }

  async #with<T>(bug: Bug, work: () => T | Promise<T>): Promise<T> {
    const path = join(this.#copy, bug.file);
    const source = readFileSync(path, "utf8");
    writeFileSync(path, withBug(source, bug));
    try {
      return await work();
    } finally {
      writeFileSync(path, source);
    }
  }
}

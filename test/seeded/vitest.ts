/**
 * Starting vitest costs more than most tests do, so one process stays alive for each copy of the tree. It keeps only the compiled
 * modules, and must be told which files have changed. Each run has new workers, so no loaded module outlives a run.
 */
import { type ChildProcess, fork } from "node:child_process";
import { join } from "node:path";

/** A test, or without a name all tests of a file. */
export interface Test {
  readonly file: string;
  readonly name?: string;
}

export interface Outcome extends Required<Test> {
  readonly hasFailed: boolean;
  readonly durationMs: number;
}

/** The tests of a file that can't be loaded have neither passed nor failed. */
export type Results = readonly Outcome[];

export interface RunOptions {
  /** For each poll. A test gets half as much again. */
  readonly shortLimitMs?: number;
  /** Without this, the run ends at the first failure. */
  readonly pastFailures?: true;
}

export interface Run extends RunOptions {
  /** At most one for each file. */
  readonly tests: readonly Test[];
  readonly changed: readonly string[];
}

/** A bug may cause a loop that no test's timeout can interrupt. */
const LONGEST_RUN_MS = 40 * 60_000;

/** Ending what the tests have left also ends a helper process of vitest, which it then has to start again. */
const CLEAN_EVERY_MS = 30_000;

/** Node keeps compiled code by the hash of its source, so the cache can't hide a bug. */
export const environmentIn = (root: string): NodeJS.ProcessEnv => ({
  ...process.env,
  NODE_COMPILE_CACHE: join(root, "node_modules/.cache/node"),
});

/** Does one run at a time. */
export class Vitest {
  readonly #child: ChildProcess;
  readonly #ended: Promise<void>;
  readonly #ready: Promise<unknown>;
  readonly #changed = new Set<string>();
  #errors = "";
  #cleanedAtMs = performance.now();

  constructor(root: string) {
    this.#child = fork(join(import.meta.dirname, "vitest-process.ts"), {
      cwd: root,
      env: environmentIn(root),
      execArgv: [],
      stdio: ["ignore", "ignore", "pipe", "ipc"],
      detached: true,
    });
    this.#child.stderr?.on("data", (chunk) => {
      this.#errors = (this.#errors + chunk).slice(-2_000);
    });
    this.#ended = new Promise((resolve) => this.#child.once("exit", () => resolve()));
    this.#ready = this.#nextMessage();
    process.prependListener("exit", this.close);
  }

  noteChange(file: string): void {
    this.#changed.add(file);
  }

  async run(tests: readonly Test[], options: RunOptions = {}): Promise<Results> {
    const timer = setTimeout(this.close, LONGEST_RUN_MS);
    try {
      await this.#ready;
      // If the process has ended, the error below says why.
      this.#child.send({ ...options, tests, changed: [...this.#changed] } satisfies Run, () => {});
      this.#changed.clear();
      const results = await this.#nextMessage();
      if (results === undefined) throw new Error(`vitest has ended without a report\n${this.#errors}`);
      return results as Results;
    } finally {
      clearTimeout(timer);
      if (performance.now() - this.#cleanedAtMs > CLEAN_EVERY_MS) this.#endLeftovers();
    }
  }

  readonly close = (): void => {
    process.off("exit", this.close);
    this.#endLeftovers();
    this.#child.kill("SIGKILL");
    this.#child.stderr?.destroy();
  };

  /** Undefined if the process ends first. */
  #nextMessage(): Promise<unknown> {
    return Promise.race([new Promise((resolve) => this.#child.once("message", resolve)), this.#ended]);
  }

  /** Ends the servers that an interrupted run has left. Vitest's own process ignores the signal. */
  #endLeftovers(): void {
    this.#cleanedAtMs = performance.now();
    try {
      if (this.#child.pid !== undefined) process.kill(-this.#child.pid, "SIGTERM");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }
}

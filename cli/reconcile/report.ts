/** What `cairn reconcile` prints: its progress on stderr, and its results on stdout. */
import { withoutDatabaseIds } from "../../shared/telemetry/database-ids.ts";
import { print, printableLine } from "../output.ts";

const PROGRESS_EVERY_MS = 5_000;
/** There may be one for each job. */
const MOST_PROBLEMS = 100;

const NAMES = {
  read: "commit records read",
  lost: "transactions that the backup lacks",
  inDoubt: "transactions in doubt",
  stored: "jobs in the store",
  handled: "jobs to remove, because they were handled",
  open: "jobs and timers to send again",
  checked: "records of the store checked",
  sent: "jobs and timers sent again",
} as const;

/** Of one queue. `keyed`: the lost sends with a key, among the open ones. */
type Jobs = Record<"open" | "ended" | "keyed", number>;

export class Report {
  /** Something could not be repaired. */
  hasLosses = false;
  readonly #counts = new Map<keyof typeof NAMES, number>();
  readonly #problems = new Map<string, { readonly unit: string | undefined; count: number; lastMs: number }>();
  readonly #jobs = new Map<string, Jobs>();
  readonly #restored = new Set<string>();
  #shownAtMs = performance.now();

  count(what: keyof typeof NAMES, more = 1): void {
    this.#counts.set(what, (this.#counts.get(what) ?? 0) + more);
    if (performance.now() - this.#shownAtMs < PROGRESS_EVERY_MS) return;
    this.#shownAtMs = performance.now();
    process.stderr.write(`cairn: so far, ${this.#line(what)}`);
  }

  /** Something that can't be repaired. With a `unit`, the report says how often it was found, and with `atMs`, when last. */
  problem(text: string, unit?: string, atMs = 0): void {
    this.hasLosses = true;
    const line = this.#problems.size < MOST_PROBLEMS || this.#problems.has(text) ? text : "There are further problems.";
    const { count = 0, lastMs = 0 } = this.#problems.get(line) ?? {};
    this.#problems.set(line, { unit, count: count + 1, lastMs: Math.max(lastMs, atMs) });
  }

  /** Counts a job of this queue that will run, or one whose end the log has. */
  countJob(queue: string, kind: keyof Jobs): void {
    this.#jobs.getOrInsertComputed(queue, () => ({ open: 0, ended: 0, keyed: 0 }))[kind]++;
  }

  /** An application's database that also has the store. */
  noteRestored(shown: string): void {
    this.#restored.add(shown);
  }

  /** Prints how many jobs may run once more. No log can rule that out, so it is no reason to stop. */
  showRepeats(): void {
    const note = (text: string): void => print(`note      ${printableLine(text)}\n`);
    for (const shown of this.#restored)
      note(
        `${shown} has the store, and must be from the same backup. It then repeats its work since, and sends those jobs again.`,
      );
    for (const [queue, { open, ended, keyed }] of this.#jobs) {
      if (ended === 0) {
        note(
          `The log has no finished job of ${queue}. If its workers have no database, jobs that have run already will run again. (jobs: at most ${open})`,
        );
      }
      if (keyed > 0)
        note(`Each lost send with a key will run on ${queue}, even if a waiting job had absorbed it. (jobs: ${keyed})`);
    }
  }

  /** Prints these counts, and the problems since the last call. Returns whether there were any. */
  show(...counts: readonly (keyof typeof NAMES)[]): boolean {
    for (const what of counts) print(this.#line(what));
    const problems = [...this.#problems];
    this.#problems.clear();
    for (const [text, { unit, count, lastMs }] of problems) {
      const last = lastMs > 0 ? `, the last at ${new Date(lastMs).toISOString()}` : "";
      print(
        `check     ${printableLine(withoutDatabaseIds(text))}${unit === undefined ? "" : ` (${unit}: ${count}${last})`}\n`,
      );
    }
    return problems.length > 0;
  }

  #line(what: keyof typeof NAMES): string {
    return `${NAMES[what]}: ${this.#counts.get(what) ?? 0}\n`;
  }
}

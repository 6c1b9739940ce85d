/**
 * A job that is finished without a transaction has no commit record, so a restored store would deliver it again. Therefore, a process
 * with a database adds such jobs to the redo log itself. The jobs of a second share one record, whose outcome is `finished`, because it
 * belongs to no branch.
 *
 * No job waits for its record, or fails with it. If the process dies first, the job can run again only after a restore.
 */
import { messageOf } from "../../errors.ts";
import type { FinishedLog } from "../../parts.ts";
import type { SqlParticipant } from "./participant.ts";

type Database = Pick<SqlParticipant<unknown, unknown>, "coordinator" | "identity" | "records">;

const WAIT_MS = 1_000;
/** About 100 KB, which fits into any packet of MySQL. */
const JOBS_PER_RECORD = 5_000;
/** While the database is down, the oldest jobs beyond this number are left out. */
const MOST_JOBS = 200_000;

export class FinishedJobs implements FinishedLog {
  readonly #database: Database;
  readonly #jobs: string[] = [];
  #cancelWait: (() => void) | undefined;
  #writing: Promise<void> = Promise.resolve();
  #isFailing = false;

  constructor(database: Database) {
    this.#database = database;
  }

  add(identity: string): void {
    this.#jobs.push(identity);
    this.#writeLater();
  }

  flush(): Promise<void> {
    this.#writing = this.#writing.then(() => this.#write());
    return this.#writing;
  }

  #writeLater(): void {
    this.#cancelWait ??= this.#database.coordinator.background.runLater(WAIT_MS, () => this.flush());
  }

  /** A record whose insert has failed may exist. It does no harm to name its jobs again. */
  async #write(): Promise<void> {
    const { coordinator, identity, records } = this.#database;
    const jobs = this.#jobs;
    try {
      for (let left = jobs.length; left > 0; left -= JOBS_PER_RECORD) {
        const some = jobs.slice(0, JOBS_PER_RECORD);
        await identity.load({ signal: coordinator.background.signal });
        await records.addFinished(identity.newGtrid(), some.join(" "));
        jobs.splice(0, some.length);
      }
      this.#isFailing = false;
    } catch (cause) {
      const text = `cannot add finished jobs to the redo log, so a restore of Cairn would repeat them: ${messageOf(cause)}. Trying again`;
      if (!this.#isFailing) coordinator.background.report(new Error(text, { cause }));
      this.#isFailing = true;
      jobs.splice(0, jobs.length - MOST_JOBS);
    }
    this.#cancelWait?.();
    this.#cancelWait = undefined;
    if (jobs.length > 0) this.#writeLater();
  }
}

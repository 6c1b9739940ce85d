/** The types of this file may name only the client's. */
import type { Queue, SendAtOptions } from "../../client/src/index.ts";
import type { EmbeddedCairn } from "../embedded.ts";

/** A job or a timer that a test has sent. */
export interface SentJob<T = unknown> {
  /** A published job has an `exchange` and a `routingKey` instead. */
  readonly queue?: string;
  readonly exchange?: string;
  readonly routingKey?: string;
  /** As its handler gets it. A schema applies if the queue has a handler, or is given to `sentJobs`. */
  readonly body: T;
  /** Those of its send, such as `key` and `delaySeconds`. `cohort` is the cohort's id. */
  readonly options: Omit<SendAtOptions, "cohort"> & { readonly cohort?: string };
  /** For a timer: its key, and when it fires. A cohort's final job is one, too. */
  readonly timer?: Partial<Record<"key" | "at" | "cron" | "timeZone" | "afterCohort", string>> & {
    readonly inSeconds?: number;
  };
  /** What its handler has returned, if `runJobs` has run it. */
  readonly value?: unknown;
}

export interface RunJobsOptions {
  /** Runs only the jobs of these queues. Default: all, and a job without a handler is an error. */
  readonly queues?: readonly (string | { readonly name: string })[] | undefined;
  /** Also runs delayed jobs and timers, after the others, and the shortest wait first. A cron fires once. Default: false. */
  readonly delayed?: boolean | undefined;
  /** Returns after so many jobs. Default: none, but more than 500 followers are an error. */
  readonly limit?: number | undefined;
}

/** What `testCairn` returns. */
export interface TestCairn<Db> {
  /** It declares and sends, and its `consume` only registers a handler. Calls that need a service throw. */
  readonly cairn: EmbeddedCairn;
  /** Its `transaction` is a savepoint, and its `consume` only registers a handler. */
  readonly db: Db;
  /** The jobs and timers that were sent and have not run, with the oldest first: all, or those of one queue. */
  sentJobs<T = unknown>(queue?: string | Queue<T>): Promise<SentJob<T>[]>;
  /**
   * Runs the jobs that were sent, and those that they send, and returns them. If a handler throws, its transaction is rolled back,
   * its job is removed, and this call throws that error.
   */
  runJobs(options?: RunJobsOptions): Promise<SentJob[]>;
}

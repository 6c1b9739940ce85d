/** Lists and runs a test's jobs. Each gets one attempt, and is removed before it, so that a failed one doesn't run again. */
import { randomUUID } from "node:crypto";
import { admit, asMember } from "../../client/src/cohorts/members.ts";
import { fieldsOf, handledMessages, type Message } from "../../client/src/message.ts";
import type { Queue } from "../../client/src/queues/queue.ts";
import { noteValues } from "../../client/src/results.ts";
import { decodeBody, validate } from "../../client/src/sending/encoding.ts";
import { dueAtMsOf, queueOf, type Stored } from "./outbox.ts";
import type { Savepoints } from "./savepoints.ts";
import type { RunJobsOptions, SentJob } from "./types.ts";

/** Calls the user's code. A transaction must be around it, so that it is rolled back if the value is refused. */
export type Call = (handler: () => unknown) => Promise<unknown>;

export interface Registered {
  readonly queue: Queue;
  readonly batchSize: number;
  run(messages: readonly Message[], call: Call): Promise<unknown>;
}

/** So many jobs may follow from those of a test, before they count as endless. */
const MOST_FOLLOWERS = 500;

export class TestJobs {
  readonly handlers = new Map<string, Registered>();
  readonly #savepoints: Savepoints;
  /** How the jobs of each cohort have ended. */
  readonly #ends = new Map<string, ("done" | "failed")[]>();

  constructor(savepoints: Savepoints) {
    this.#savepoints = savepoints;
  }

  async list(only?: string | Queue): Promise<SentJob[]> {
    const jobs = await this.#savepoints.run((outbox) => outbox.read());
    const wanted = jobs.filter((job) => only === undefined || queueOf(job) === nameOf(only));
    return Promise.all(wanted.map((job) => this.#shown(job, typeof only === "object" ? only : undefined)));
  }

  async run({ queues, delayed = false, limit = Infinity }: RunJobsOptions): Promise<SentJob[]> {
    const names = queues && [queues].flat().map(nameOf);
    const done: SentJob[] = [];
    const fired = new Set<string>();
    let most: number | undefined;
    while (done.length < limit) {
      const all = await this.#savepoints.run((outbox) => outbox.read());
      most ??= limit === Infinity ? all.length + MOST_FOLLOWERS : Infinity;
      const wanted = all.filter((job) => "queue" in job.target && names?.includes(job.target.queue) !== false);
      const free = wanted.filter((job) => !fired.has(job.id) && !waitsForCohort(job, all));
      const due = free.filter((job) => !isDelayed(job));
      // One at a time, because its handler may cancel the next timer.
      if (due.length === 0 && delayed) due.push(...free.toSorted((a, b) => timeOf(a) - timeOf(b)).slice(0, 1));
      if (due.length === 0) break;
      for (let left = due.slice(0, limit - done.length); left.length > 0;) {
        const name = String(queueOf(left[0] as Stored));
        if (done.length >= most) throw endless(name);
        const handler = this.handlers.get(name);
        if (handler === undefined) throw withoutHandler(name);
        const batch = left.filter((job) => queueOf(job) === name).slice(0, handler.batchSize);
        left = left.filter((job) => !batch.includes(job));
        for (const { id, timer } of batch) if (timer?.cron) fired.add(id);
        done.push(...(await this.#attempt(handler, batch)));
      }
    }
    return done;
  }

  async #attempt({ queue, run }: Registered, batch: readonly Stored[]): Promise<SentJob[]> {
    await this.#savepoints.run(async (outbox) => {
      for (const { id, timer } of batch) if (!timer?.cron) await outbox.delete(id);
    });
    const messages: Message[] = [];
    let end: "done" | "failed" = "failed";
    try {
      for (const job of batch) messages.push(admit(await this.#messageOf(job, queue)));
      for (const message of messages) handledMessages.set(message.deliveryId, message);
      const values = await run(messages, async (handler) => {
        const returned = await asMember(messages, handler);
        noteValues(messages, returned);
        return returned;
      });
      end = "done";
      const shown = await Promise.all(batch.map((job) => this.#shown(job, queue)));
      return shown.map((job, i) => ({ ...job, value: values instanceof Map ? values.get(messages[i]) : undefined }));
    } finally {
      for (const { deliveryId } of messages) handledMessages.delete(deliveryId);
      for (const { message } of batch) if (message.cohort) this.#ends.getOrInsert(message.cohort, []).push(end);
    }
  }

  async #messageOf(job: Stored, queue: Queue): Promise<Message> {
    const { message, timer } = job;
    const { messageId = randomUUID() } = message;
    const id = timer?.afterCohort;
    return {
      body: await validate(queue.schema, decodeBody(message)),
      ...fieldsOf({ ...message, messageId, identity: randomUUID(), enqueuedAt: new Date().toISOString() }),
      ...(timer && { timer: { key: timer.key, scheduledAt: new Date(timeOf(job)) } }),
      ...(id && { afterCohort: { id, ...countsOf(this.#ends.get(id) ?? []) } }),
      deliveryId: randomUUID(),
      queue: queue.name,
      deliveryCount: 1,
      signal: new AbortController().signal,
    };
  }

  async #shown(job: Stored, given?: Queue): Promise<SentJob> {
    const { body: _, bodyEncoding: __, contentType, at, delaySeconds, ...fields } = job.message;
    const queue = given ?? this.handlers.get(String(queueOf(job)))?.queue;
    const options = {
      ...fields,
      ...(at ? { at: new Date(at) } : delaySeconds !== undefined && { delaySeconds }),
      ...(contentType !== "application/json" && { contentType }),
    };
    const body = await validate(queue?.schema, decodeBody(job.message));
    return { ...job.target, body, options, ...(job.timer && { timer: job.timer }) } as SentJob;
  }
}

function countsOf(ends: readonly string[]): Omit<NonNullable<Message["afterCohort"]>, "id"> {
  const done = ends.filter((end) => end === "done").length;
  return { total: ends.length, done, failed: ends.length - done, pending: 0, removed: 0, timedOut: false };
}

const nameOf = (queue: string | { readonly name: string }): string => (typeof queue === "string" ? queue : queue.name);

const isDelayed = ({ timer, message }: Stored): boolean => (timer ? !timer.afterCohort : Boolean(message.delaySeconds));

const timeOf = ({ timer, message: { at, delaySeconds = 0 } }: Stored): number =>
  dueAtMsOf(timer ?? (at ? { at } : { inSeconds: delaySeconds }));

const waitsForCohort = ({ timer }: Stored, all: readonly Stored[]): boolean =>
  timer?.afterCohort !== undefined && all.some(({ message }) => message.cohort === timer.afterCohort);

const endless = (queue: string): Error =>
  new Error(
    `the test's jobs have sent ${MOST_FOLLOWERS} others, and one on queue ${queue} still follows: ` +
      "if a job sends itself for ever, or you expect so many, write runJobs({ limit })",
  );

const withoutHandler = (queue: string): Error =>
  new Error(
    `queue ${queue} has a job and no handler: call consume() on the cairn or db of testCairn first, ` +
      "or run only other queues with runJobs({ queues: [name] })",
  );

/** The service refuses work that is too large in the terms of its API. The sender of a cohort needs other advice. */
import type { MessageInput } from "../api.ts";
import { CairnError, isTooMuchWork, wrongOption } from "../errors.ts";
import { TIMER_BODY_BYTES } from "../sending/limits.ts";
import { cohortsAwaitedBy, type Work } from "./branch.ts";

/** Returns the error, with names for its timers, and with advice for cohorts in place of the service's if that fits. */
export const withCohortAdvice = (error: unknown, work: Work): unknown => {
  if (!(error instanceof CairnError)) return error;
  const advice = isTooMuchWork(error) ? adviceFor(error, work) : undefined;
  // The service's own advice follows its first colon.
  const advised = advice === undefined ? error.message : `${error.message.replace(/: .*/s, "")}: ${advice}`;
  const detail = withNamedTimers(advised, work);
  return Object.assign(error, { message: detail, stack: error.stack?.replace(error.message, () => detail) });
};

/** For a transaction that would use up the memory before Cairn could refuse it. */
export const tooMuchInMemory = (isOfCohort: boolean): CairnError => {
  const advice = isOfCohort ? FEWER_JOBS : "send them in several transactions";
  return wrongOption(
    "enqueue",
    `the jobs that Cairn gets before a commit may have 5 MiB in all: ${advice}`,
    "payload-too-large",
  );
};

/** The service knows a final job or a timer only by its place in the call, as in `timers[0].message.body`. */
const withNamedTimers = (text: string, { timers = [] }: Work): string =>
  text.replaceAll(/\btimers\[(\d+)]\.(?:message\.)?(\S+)/g, (path, index, field) => {
    const timer = timers[Number(index)];
    if (timer === undefined) return path;
    const name = "afterCohort" in timer ? "the final job" : `the timer ${JSON.stringify(timer.key)}`;
    return `in ${name} for queue ${timer.queue}, ${field}`;
  });

const adviceFor = ({ errors }: CairnError, { sent, timers = [] }: Work): string | undefined => {
  const cohorts = cohortsAwaitedBy(timers).length;
  const members = sent.filter(({ message }) => message.cohort !== undefined).length;
  const isAboutTimers = errors.some(({ path }) => path === "timers");
  if (cohorts > 0 && isAboutTimers) return fewerCohorts(cohorts);
  if (isAboutTimers) return undefined;
  if (timers.some((timer) => "message" in timer && isTooLargeForTimer(timer.message))) {
    return errors.length === 0 ? "keep the data in your database, and send only its id" : undefined;
  }
  if (cohorts > 1 && errors.length > 0) return `${fewerCohorts(cohorts)}. If a cohort has many jobs, ${FEWER_JOBS}`;
  return members > 1 && 2 * members > sent.length
    ? `a cohort's handle is not valid in a second transaction, so ${FEWER_JOBS}`
    : undefined;
};

const isTooLargeForTimer = ({ body, bodyEncoding }: MessageInput): boolean =>
  Buffer.byteLength(body, bodyEncoding) > TIMER_BODY_BYTES;

const fewerCohorts = (count: number): string =>
  `the final job of each cohort is a timer, and this transaction has ${count} of them. Begin fewer cohorts in one transaction, or send a job for each, whose handler begins it`;

const FEWER_JOBS = "send a part of its jobs, and one more job whose handler sends the rest with message.cohort";

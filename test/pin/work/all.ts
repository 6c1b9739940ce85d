import type { Work } from "../stage.ts";
import { causes } from "./causes.ts";
import { clientOnMysql, clientOnPostgres } from "./clients.ts";
import { cohorts } from "./cohorts.ts";
import { declaredQueue, pausedRoute } from "./declared.ts";
import { heartbeats, namedSender, trouble } from "./heartbeats.ts";
import { deflatedRuns, history, namedConsumers } from "./history.ts";
import { displacedJobs, keys, largeAnswer, rememberedAnswers, rememberedDeletion } from "./keys.ts";
import { bodies, delays, failures, groups, limits, pendingCommands, preparedBranches } from "./messages.ts";
import { cursorAndCollisions, restore, sharedToken } from "./operations.ts";
import { packsWithKeys, plainPacks } from "./packs.ts";
import { pausedPush, sqsQueues } from "./push-and-sqs.ts";
import { delayIndex, grownQueue, lanes, pauseAndRate, quietList, runs, spansWithGaps } from "./receiving.ts";
import { results } from "./results.ts";
import { rounds } from "./rounds.ts";
import { runningJobs } from "./running-jobs.ts";
import { stuckJob } from "./stuck.ts";
import { slots, tenantSpans, tenants } from "./tenants.ts";
import { timers, wideTimers } from "./timers.ts";
import { backoffs, dueTime } from "./times.ts";

/** Runs in this order, in each kind of store. To pin a new kind of record, add its work here. */
export const allWork: readonly Work[] = [
  restore,
  // First, because they run the schedule, which would change the records of other work.
  cohorts,
  history,
  timers,
  wideTimers,
  heartbeats,
  namedSender,
  bodies,
  limits,
  groups,
  delays,
  failures,
  preparedBranches,
  grownQueue,
  lanes,
  delayIndex,
  runs,
  pauseAndRate,
  keys,
  rememberedAnswers,
  rememberedDeletion,
  largeAnswer,
  plainPacks,
  packsWithKeys,
  tenants,
  slots,
  tenantSpans,
  results,
  runningJobs,
  deflatedRuns,
  namedConsumers,
  causes,
  displacedJobs,
  declaredQueue,
  pausedRoute,
  spansWithGaps,
  rounds,
  dueTime,
  backoffs,
  stuckJob,
  clientOnPostgres,
  clientOnMysql,
  cursorAndCollisions,
  pausedPush,
  // Last, because their records last only for minutes.
  sqsQueues,
  sharedToken,
  quietList,
  pendingCommands,
  trouble,
];

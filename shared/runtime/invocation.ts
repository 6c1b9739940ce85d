/** Finds the service that a handler works for. Handlers keep nothing, so any number of services can share them. */

import type { Intent } from "../broker/base/format.ts";
import type { DispatcherRun } from "../broker/push/pump.ts";
import { functionSeconds } from "../resources.ts";
import type { Targets } from "../transport/port.ts";
import type { Feed, FeedScope } from "./feed.ts";
import { once } from "./once.ts";
import type { CallScope, Service } from "./service.ts";

/** A handler's second argument. Lambda passes no `service`, `feed` or `targets`: there, the environment describes them. */
export interface Invocation {
  getRemainingTimeInMillis(): number;
  readonly service?: Service;
  readonly feed?: Feed;
  readonly targets?: Targets;
  /** Only a local service passes it. It aborts when the caller of an acquire wants its answer now. */
  readonly endOfWait?: AbortSignal;
  /** Only an embedded service passes it: see `Context`. */
  readonly extraWaitMs?: number;
}

export const openCall = (invocation: Invocation): Promise<CallScope> => openChecked(invocation, "write");

/** Leaves an older format as it is: the function may have no right to write, and a mere look must not lock out a running version. */
export const openCallToRead = (invocation: Invocation): Promise<CallScope> => openChecked(invocation, "read");

/** For a function that has no right to read the table, and so can't check its format. */
export const openCallWithoutTable = async (invocation: Invocation): Promise<CallScope> =>
  (await serviceFor(invocation)).openCall(() => invocation.getRemainingTimeInMillis());

export const openFeed = async (invocation: Invocation): Promise<FeedScope> =>
  (invocation.feed ?? (await feedInLambda()))();

export const openDispatcher = async (invocation: Invocation): Promise<DispatcherRun> => {
  const service = await checkedService(invocation, "write");
  return {
    open: () => service.openCall(() => functionSeconds * 1000),
    remainingMs: () => invocation.getRemainingTimeInMillis(),
    targets: invocation.targets ?? (await targetsInLambda()),
  };
};

const openChecked = async (invocation: Invocation, intent: Intent): Promise<CallScope> => {
  const service = await checkedService(invocation, intent);
  return service.openCall(() => invocation.getRemainingTimeInMillis(), invocation.endOfWait, invocation.extraWaitMs);
};

const checkedService = async (invocation: Invocation, intent: Intent): Promise<Service> => {
  const service = await serviceFor(invocation);
  await service.checkFormat(intent);
  return service;
};

const serviceFor = (invocation: Invocation): Service | Promise<Service> => invocation.service ?? serviceInLambda();

// Imported on demand, because a service on SQLite starts faster without the AWS SDK.
const serviceInLambda = once(async () => (await import("./aws.ts")).serviceOf(process.env));
const feedInLambda = once(async () => (await import("./aws.ts")).feedOf(process.env));
const targetsInLambda = once(async () => (await import("./push/aws-targets.ts")).targetsOf(process.env));

/** Finds the service that a handler works for. Handlers keep nothing, so any number of services can share them. */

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
}

export const openCall = async (invocation: Invocation): Promise<CallScope> =>
  (await checkedService(invocation)).openCall(() => invocation.getRemainingTimeInMillis(), invocation.endOfWait);

/** For a function that has no right to read the table, and so can't check its level. */
export const openCallWithoutTable = async (invocation: Invocation): Promise<CallScope> =>
  (await serviceFor(invocation)).openCall(() => invocation.getRemainingTimeInMillis());

export const openFeed = async (invocation: Invocation): Promise<FeedScope> =>
  (invocation.feed ?? (await feedInLambda()))();

export const openDispatcher = async (invocation: Invocation): Promise<DispatcherRun> => {
  const service = await checkedService(invocation);
  return {
    open: () => service.openCall(() => functionSeconds * 1000),
    remainingMs: () => invocation.getRemainingTimeInMillis(),
    targets: invocation.targets ?? (await targetsInLambda()),
  };
};

const checkedService = async (invocation: Invocation): Promise<Service> => {
  const service = await serviceFor(invocation);
  await service.checkLevel();
  return service;
};

const serviceFor = (invocation: Invocation): Service | Promise<Service> => invocation.service ?? serviceInLambda();

// Imported on demand, because a service on SQLite starts faster without the AWS SDK.
const serviceInLambda = once(async () => (await import("./aws.ts")).serviceOf(process.env));
const feedInLambda = once(async () => (await import("./aws.ts")).feedOf(process.env));
const targetsInLambda = once(async () => (await import("./push/aws-targets.ts")).targetsOf(process.env));

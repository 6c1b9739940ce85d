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
}

export const openCall = async (invocation: Invocation): Promise<CallScope> =>
  (invocation.service ?? (await serviceInLambda())).openCall(() => invocation.getRemainingTimeInMillis());

export const openFeed = async (invocation: Invocation): Promise<FeedScope> =>
  (invocation.feed ?? (await feedInLambda()))();

export const openDispatcher = async (invocation: Invocation): Promise<DispatcherRun> => {
  const service = invocation.service ?? (await serviceInLambda());
  return {
    open: () => service.openCall(() => functionSeconds * 1000),
    remainingMs: () => invocation.getRemainingTimeInMillis(),
    targets: invocation.targets ?? (await targetsInLambda()),
  };
};

// Imported on demand, because a service on SQLite starts faster without the AWS SDK.
const serviceInLambda = once(async () => (await import("./aws.ts")).serviceOf(process.env));
const feedInLambda = once(async () => (await import("./aws.ts")).feedOf(process.env));
const targetsInLambda = once(async () => (await import("./push/aws-targets.ts")).targetsOf(process.env));

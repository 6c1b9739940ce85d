/** Finds the service that a handler works for. Handlers keep nothing, so any number of services can share them. */
import type { Feed, FeedScope } from "./feed.ts";
import type { CallScope, Service } from "./service.ts";

/** A handler's second argument. Lambda passes neither `service` nor `feed`: there, the environment describes them. */
export interface Invocation {
  getRemainingTimeInMillis(): number;
  readonly service?: Service;
  readonly feed?: Feed;
}

export const openCall = async (invocation: Invocation): Promise<CallScope> =>
  (invocation.service ?? (await serviceInLambda())).openCall(() => invocation.getRemainingTimeInMillis());

export const openFeed = async (invocation: Invocation): Promise<FeedScope> =>
  (invocation.feed ?? (await feedInLambda()))();

const once = <T>(create: () => T): (() => T) => {
  let created: T | undefined;
  return () => {
    created ??= create();
    return created;
  };
};

// Imported on demand, because a service on SQLite starts faster without the AWS SDK.
const serviceInLambda = once(async () => (await import("./aws.ts")).serviceOf(process.env));
const feedInLambda = once(async () => (await import("./aws.ts")).feedOf(process.env));

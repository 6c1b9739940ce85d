import { functionOf } from "../shared/api/route.ts";
import { type DescribedRoute, routes } from "../shared/api/routes.ts";
import { sqsFunction } from "../shared/api/sqs.ts";
import {
  consumers,
  pushDispatcher,
  rejoinSchedule,
  replicaFeed,
  resourceProvider,
  schedules,
} from "../shared/resources.ts";

/** The routes of each function behind the API. */
export const routesByFunction: ReadonlyMap<string, readonly DescribedRoute[]> = Map.groupBy(routes, functionOf);

const others: readonly string[] = [
  sqsFunction,
  ...schedules,
  rejoinSchedule,
  ...consumers,
  replicaFeed,
  pushDispatcher,
  resourceProvider,
].map(({ lambda }) => lambda);

/** All functions. One that serves several routes has no file in `lambdas/`: `bundle.ts` generates its handler. */
export const functionNames: readonly string[] = [...routesByFunction.keys(), ...others];

/** All files of `lambdas/`, without their ending. */
export const lambdas: readonly string[] = [...routes.map(({ lambda }) => lambda), ...others];

/** Many waiting acquires must not use up the account's concurrent executions, which these functions need too. */
export const completesTransactions = (lambda: string): boolean =>
  lambda === "schedule/recovery" || routes.some((route) => route.reserved === lambda);

/** `dtx/get-timeout` becomes `DtxGetTimeout`. */
export const constructId = (lambda: string): string =>
  lambda
    .split(/[/-]/)
    .map((word) => word.charAt(0).toUpperCase() + word.slice(1))
    .join("");

/** Parses `-c NAME=COUNT`. */
export const parseCount = (name: string, context: unknown, least = 1): number | undefined => {
  if (context === undefined) return undefined;
  const count = Number(context);
  if (Number.isInteger(count) && count >= least) return count;
  throw new Error(`${name} must be a whole number from ${least}, not "${context}"`);
};

/** Parses `-c NAME=true` and `-c NAME=false`. */
export const parseFlag = (name: string, context: unknown): boolean | undefined => {
  if (context === undefined) return undefined;
  if (["true", "false"].includes(String(context))) return String(context) === "true";
  throw new Error(`${name} must be true or false, not "${context}"`);
};

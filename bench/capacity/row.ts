import type { Client, Units } from "../support/client.ts";
import type { CapacityService } from "./capacity-service.ts";

/** A measured number. Without a ceiling it is only for comparison. */
export interface Figure {
  readonly of: string;
  readonly measured: number;
  readonly ceiling?: number | undefined;
}

/** A row of the cost table. */
export interface Row {
  readonly name: string;
  measure(service: CapacityService): Promise<readonly Figure[]>;
}

const ROUNDS = 5;

/** The first round may fill caches. */
export const rounds = async <T>(round: () => Promise<T>): Promise<readonly T[]> => {
  await round();
  const results: T[] = [];
  for (let i = 0; i < ROUNDS; i++) results.push(await round());
  return results;
};

/** The most expensive round counts. */
export const dearest = (costs: readonly Units[], unit: keyof Units): number =>
  Math.max(...costs.map((cost) => cost[unit]));

export const costOf = async (c: Client, work: () => Promise<unknown>): Promise<Units> => {
  const before = c.spent();
  await work();
  const after = c.spent();
  return { wru: after.wru - before.wru, rru: after.rru - before.rru };
};

import { Token } from "aws-cdk-lib";
import { functionNames, lambdas, routesByFunction } from "./functions.ts";

/**
 * Megabytes by function; the default is 1,024. Lambda assigns CPU in proportion: 1,769 MB is one vCPU, the most that a single
 * thread can use. Most calls mainly wait for the table, and waiting costs less with less memory.
 */
const memory: Readonly<Record<string, number>> = {
  // These encode and write many messages: a publish up to 128 MB, a worker those of 16 commands at a time.
  "exchanges/publish": 1_769,
  "worker/commands": 1_769,
  "worker/failed-commands": 1_769,
  "stream/replicate": 1_769,
  // These read a few records.
  "schedule/wake": 512,
  "schedule/metrics": 512,
  // It mostly waits for targets.
  "push/dispatch": 512,
  // It reads one record a second, for up to 20 s.
  "queues/outcome": 256,
  health: 256,
};

/** A function gets the most that one of its routes needs. A route that `given` doesn't name needs what its function has. */
export function memoryOf(lambda: string, given: Readonly<Record<string, number>>): number {
  const ofFunction = given[lambda] ?? memory[lambda] ?? 1_024;
  const sizes = routesByFunction.get(lambda)?.map((route) => given[route.lambda] ?? ofFunction) ?? [ofFunction];
  // A parameter of the template can't be compared.
  return sizes.find(Token.isUnresolved) ?? Math.max(...sizes);
}

export function checkMemoryNames(given: Readonly<Record<string, number>>): void {
  const names = new Set([...functionNames, ...lambdas]);
  const unknown = Object.keys(given).find((name) => !names.has(name));
  if (unknown === undefined) return;
  throw new Error(`memoryMegabytes: there is no function ${unknown}, only ${[...names].join(", ")}`);
}

import { Token } from "aws-cdk-lib";
import { functionNames, lambdas, parseCount, routesByFunction } from "./functions.ts";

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

/** The smallest default, which the function of `CairnRecovery` has, too. */
export const LEAST_MEGABYTES = 256;

/** A function gets the most that one of its routes needs. A route that `given` doesn't name needs what its function has. */
export function memoryOf(lambda: string, given: Readonly<Record<string, number>>, most = Infinity): number {
  const ofFunction = given[lambda] ?? Math.min(memory[lambda] ?? 1_024, most);
  const sizes = routesByFunction.get(lambda)?.map((route) => given[route.lambda] ?? ofFunction) ?? [ofFunction];
  // A parameter of the template can't be compared.
  return sizes.find(Token.isUnresolved) ?? Math.max(...sizes);
}

export function checkMemory(given: Readonly<Record<string, number>>, most: number | undefined): void {
  const limit = parseCount("maxMemoryMegabytes", most, LEAST_MEGABYTES) ?? Infinity;
  const names = new Set([...functionNames, ...lambdas]);
  for (const [name, size] of Object.entries(given)) {
    if (!names.has(name))
      throw new Error(`memoryMegabytes: there is no function ${name}, only ${[...names].join(", ")}`);
    if (size > limit) {
      throw new Error(
        `memoryMegabytes gives ${name} ${size} MB, but maxMemoryMegabytes is ${limit}: change one of them`,
      );
    }
  }
}

/**
 * Ends the clients that a test file leaves running, as the end of its process would. Tests abandon deliveries and
 * coordinators on purpose, and their renewals and retries would reach the next file's mock of `fetch`. This would also
 * hide a timer that the client leaks, so `test/client/stopping.test.ts` looks for those in programs of their own.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import timers from "node:timers/promises";
import { getCallSites } from "node:util";

const scopes = new AsyncLocalStorage<{ hasEnded: boolean }>();

/** Once `work` has ended, no timer fires that a client has set or will set for it. */
export async function withoutLeftovers(work: () => Promise<void>): Promise<void> {
  const scope = { hasEnded: false };
  try {
    await scopes.run(scope, work);
  } finally {
    scope.hasEnded = true;
  }
}

/** Other timers go on: libraries such as undici keep theirs for the whole process. */
const scopeOfClient = () =>
  getCallSites(4, { sourceMap: false }).some(({ scriptName }) => scriptName.includes("/client/src/"))
    ? scopes.getStore()
    : undefined;

for (const name of ["setTimeout", "setInterval"] as const) {
  const real = globalThis[name];
  const scoped = (fire: (...args: unknown[]) => void, ms?: number, ...args: unknown[]) => {
    const scope = scopeOfClient();
    if (scope === undefined) return real(fire, ms, ...args);
    const timer = real(() => (scope.hasEnded ? clearTimeout(timer) : fire(...args)), ms);
    return timer;
  };
  Reflect.set(globalThis, name, Object.assign(scoped, real));
}

const sleep = timers.setTimeout;
timers.setTimeout = (ms, value, options) => {
  const scope = scopeOfClient();
  const sleeping = sleep(ms, value, options);
  return scope === undefined ? sleeping : sleeping.finally(() => scope.hasEnded && new Promise(() => {}));
};

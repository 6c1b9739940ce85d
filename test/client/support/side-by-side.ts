/** Lets tests that mostly wait run at the same time. Vitest's own `expect` and `onTestFinished` can't tell those apart. */
import { AsyncLocalStorage } from "node:async_hooks";
import * as vitest from "vitest";

const tests = new AsyncLocalStorage<vitest.TestContext>();

/** Call this in a file with concurrent tests. */
export const useSideBySide = () => vitest.aroundEach((run, context) => tests.run(context, run));

/** Undefined in all other files. */
export const runningTest = () => tests.getStore();

export const onTestFinished: typeof vitest.onTestFinished = (...given) =>
  (runningTest() ?? vitest).onTestFinished(...given);

export const expect = new Proxy(vitest.expect, {
  apply: (_, __, given) => Reflect.apply((runningTest() ?? vitest).expect, undefined, given),
  get: (_, name) => Reflect.get((runningTest() ?? vitest).expect, name),
});

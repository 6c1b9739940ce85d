/** Starts the application's process, and calls its functions. */
import { fork } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Functions } from "./application.ts";

export type Application = ReturnType<typeof startApplication>;

export function startApplication() {
  const child = fork(join(import.meta.dirname, "application.ts"), {
    execArgv: [],
    env: { ...process.env, NODE_COMPILE_CACHE: join(import.meta.dirname, "../../../node_modules/.cache/sweep") },
    stdio: ["ignore", "ignore", "pipe", "ipc"],
  });
  const calls = new Map<number, PromiseWithResolvers<unknown>>();
  let [ids, output] = [0, ""];
  child.stderr?.on("data", (chunk) => {
    output = (output + chunk).slice(-1_500);
  });
  child.on("message", ({ id, result, error }: { id: number; result: unknown; error?: string }) => {
    if (error === undefined) calls.get(id)?.resolve(result);
    else calls.get(id)?.reject(new Error(error));
    calls.delete(id);
  });
  const crashed = new Promise<string>((resolve) => child.on("error", () => {}).on("close", () => resolve(output)));
  return {
    /** Resolves to the end of its error output. */
    crashed,
    ask<Name extends keyof Functions>(name: Name, ...given: Parameters<Functions[Name]>) {
      const call = Promise.withResolvers();
      calls.set(++ids, call);
      child.send({ id: ids, name, given });
      return call.promise as ReturnType<Functions[Name]>;
    },
    /** A function stops itself, right after it has sent the result of its call. */
    async untilFrozen(): Promise<void> {
      while (!/\) T /.test(readFileSync(`/proc/${child.pid}/stat`, "utf8"))) await sleep(1);
    },
    thaw: (): boolean => child.kill("SIGCONT"),
    kill: (): boolean => child.kill("SIGKILL"),
  };
}

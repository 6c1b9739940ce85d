import { logStart } from "./log-line.ts";

/** A part of the service that runs until it is stopped. */
export interface Running {
  /** Waits until its current work is done, but not for long. */
  stop(): Promise<void>;
}

export const together = (parts: readonly Running[]): Running => ({
  stop: async () => {
    await Promise.all(parts.map((part) => part.stop()));
  },
});

/** Longer than an orderly stop takes. After it, the process exits anyway. */
const shutdownTimeoutMs = 9_000;

/**
 * Runs `stop` and exits after the first of the `signals`, or when the returned function is called. A `failure` is printed and
 * makes the exit code 1. The process exits at once if the process that started it ends.
 */
export function onShutdown(stop: () => Promise<void>, signals = ["SIGINT", "SIGTERM"]): (failure?: string) => void {
  let stopping = false;
  const shutDown = (failure?: string): void => {
    if (stopping) return;
    stopping = true;
    if (failure !== undefined) logStart(`cairn: ${failure}`, "error");
    const code = failure === undefined ? 0 : 1;
    setTimeout(() => process.exit(code), shutdownTimeoutMs).unref();
    void stop().finally(() => process.exit(code));
  };
  for (const signal of signals) process.on(signal, () => shutDown());
  endWithParent();
  return shutDown;
}

/** CAIRN_PARENT is the process that started this one, if this one must end with it, also after `kill -9`. */
function endWithParent(): void {
  const parent = Number(process.env.CAIRN_PARENT);
  if (process.ppid !== parent) return;
  setInterval(() => {
    if (process.ppid !== parent) process.exit(1);
  }, 200).unref();
}

/** The exit code after Ctrl-C. */
const INTERRUPTED = 130;

/** Calls `stop` before Ctrl-C ends this process, or when the returned function is called, but only once. */
export const stopOnInterrupt = (stop: () => Promise<void>): (() => Promise<void>) => {
  let stopping: Promise<void> | undefined;
  const once = (): Promise<void> => {
    stopping ??= stop();
    return stopping;
  };
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.once(signal, () => void once().finally(() => process.exit(INTERRUPTED)));
  }
  return once;
};

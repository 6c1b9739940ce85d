/** The exit code after Ctrl-C. */
const INTERRUPTED = 130;
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** Calls `stop` before Ctrl-C ends this process, or when the returned function is called, but only once. */
export const stopOnInterrupt = (stop: () => Promise<void>): (() => Promise<void>) => {
  let stopping: Promise<void> | undefined;
  const once = (): Promise<void> => {
    stopping ??= stop().finally(() => {
      for (const signal of SIGNALS) process.off(signal, onSignal);
    });
    return stopping;
  };
  const onSignal = (): void => void once().finally(() => process.exit(INTERRUPTED));
  for (const signal of SIGNALS) process.once(signal, onSignal);
  return once;
};

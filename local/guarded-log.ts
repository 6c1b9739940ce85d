import type { Log, LogLevel } from "../shared/telemetry/log.ts";

/** An error of the application's `log` would end its process, or fail a call of the service. */
export const guardedLog =
  (log: (line: string, level: LogLevel) => unknown): Log =>
  (line, level = "error") => {
    (async () => log(line, level))().catch((error: unknown) => console.error(`cairn: ${line}`, error));
  };

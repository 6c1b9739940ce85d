/** Node prints the warnings of a process as plain lines, which a reader of a JSON log can't parse. */
import type { Log } from "../shared/telemetry/log.ts";

/** Takes the place of Node's own listener, and follows the flags that silence a warning or send it to a file. */
export function logWarnings(log: Log): void {
  const flags = [...process.execArgv, process.env.NODE_OPTIONS].join(" ");
  // Node has no listener with `--no-warnings`.
  const own = process.listeners("warning").find(({ name }) => name === "onWarning");
  if (own === undefined || flags.includes("--redirect-warnings") || process.env.NODE_REDIRECT_WARNINGS) return;
  const disabled = [...flags.matchAll(/--disable-warning[= ]"?([\w-]+)/g)].map(([, name]) => name);
  process.off("warning", own).on("warning", ({ name, code, message }: NodeJS.ErrnoException) => {
    if (disabled.includes(name) || disabled.includes(code)) return;
    log(`${code === undefined ? "" : `[${code}] `}${name}: ${message}`, "warn");
  });
}

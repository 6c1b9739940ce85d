import { CommanderError } from "commander";
import { requireLoopback } from "./access/address.ts";
import { Tokens } from "./access/tokens.ts";
import { readArguments } from "./flags.ts";
import { loopbackNames } from "./http/web-pages.ts";
import { logLine, logStart, setLogFormat } from "./log-line.ts";
import { nodeProblem } from "./node-version.ts";
import { runService } from "./service.ts";
import { readLogFormat, readSettings, type StartOptions } from "./settings.ts";
import { onShutdown } from "./shutdown.ts";
import { oneLine, StartFailure } from "./start-failure.ts";
import { openStorage } from "./storage/open.ts";
import { logWarnings } from "./warnings.ts";

/**
 * Makes this process the service, for `cairn start` and `npm start`. Environment variables fill in for missing options. The
 * process exits at Ctrl-C or SIGTERM, and with one line on stderr and code 1 if the start fails.
 */
export async function start(options: StartOptions = {}): Promise<void> {
  const running = new AsyncDisposableStack();
  // The storage is closed last, because running calls still need it.
  const shutDown = onShutdown(() => running.disposeAsync());
  // As in Lambda, an error in one invocation must not end the others.
  process.on("unhandledRejection", (error) => logLine(`unhandled rejection: ${oneLine(error)}`));
  process.on("uncaughtException", (error) => logLine(`uncaught exception: ${oneLine(error)}`));
  process.stdout.on("error", () => {});
  process.stderr.on("error", () => {});
  try {
    // First, because it also applies to the errors in other settings.
    const format = readLogFormat(process.env, options, process.stderr.isTTY);
    setLogFormat(format);
    if (format === "json") logWarnings(logLine);
    const problem = nodeProblem();
    if (problem !== undefined) throw new StartFailure(problem);
    const settings = readSettings(process.env, options);
    const tokens = settings.tokenFile === undefined ? undefined : await Tokens.open(settings.tokenFile, logLine);
    if (tokens === undefined) requireLoopback(settings.host, settings.allowHosts);
    // Copied first: the storage may replace the AWS credentials, which handlers need. Only a service with tokens has remote callers.
    const pushing = { env: { ...process.env }, secrets: process.env, isOpened: tokens !== undefined };
    const inService = settings.relays.length === 0 ? undefined : await import("./relay/in-service.ts");
    const service = await runService(await openStorage(settings, running), {
      ...settings,
      ...pushing,
      tokens,
      log: logLine,
      startRelays: inService && ((host) => inService.startRelays(settings.relays, host)),
    });
    running.defer(service.stop);
    if (tokens !== undefined && !loopbackNames.includes(settings.host)) logLine(plainTextWarning, "warn");
    process.stdout.write(`Cairn listens on ${service.url}\n`);
    // Not on stdout, where scripts read the address.
    logStart(`Its console is at ${service.url}/console`, "info");
  } catch (error) {
    shutDown(error instanceof StartFailure ? error.message : `cannot start: ${oneLine(error)}`);
  }
}

const plainTextWarning =
  "cairn: warning: this service does not encrypt, so the network can read tokens and messages. Put a proxy with TLS in front of it.";

function main(args: readonly string[]): void {
  try {
    void start(readArguments(args));
  } catch (error) {
    // It has printed the help.
    if (error instanceof CommanderError) return;
    logStart(`cairn: ${oneLine(error)}`, "error");
    process.exitCode = 1;
  }
}

// Not `import.meta.main`, which is also true in the bundle of the `cairn` command.
if (/local[\\/]start\.ts$/.test(process.argv[1] ?? "")) main(process.argv.slice(2));

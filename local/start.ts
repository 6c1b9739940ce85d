import { requireLoopback } from "./access/address.ts";
import { Tokens } from "./access/tokens.ts";
import { loopbackNames } from "./http/web-pages.ts";
import { logLine, logStart, setLogFormat } from "./log-line.ts";
import { nodeProblem } from "./node-version.ts";
import { runService } from "./service.ts";
import { helpText, readArguments, readLogFormat, readSettings, type Settings, type StartOptions } from "./settings.ts";
import { onShutdown, type Running } from "./shutdown.ts";
import { oneLine, StartFailure } from "./start-failure.ts";
import { openStorage } from "./storage/open.ts";
import { logWarnings } from "./warnings.ts";

/**
 * Makes this process the service, for `cairn start` and `npm start`. Environment variables fill in for missing options. The
 * process exits at Ctrl-C or SIGTERM, and with one line on stderr and code 1 if the start fails.
 */
export async function start(options: StartOptions = {}): Promise<void> {
  const running: Running[] = [];
  // The storage is closed last, because running calls still need it.
  const shutDown = onShutdown(async () => {
    for (const part of running.toReversed()) await part.stop();
  });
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
    if (tokens === undefined) requireLoopback(settings.host);
    // Copied first: the storage may replace the AWS credentials, which handlers need.
    const pushing = { env: { ...process.env }, secrets: process.env, isOpened: isOpened(settings) };
    const inService = settings.relays.length === 0 ? undefined : await import("./relay/in-service.ts");
    const service = await runService(await openStorage(settings, running), {
      ...settings,
      ...pushing,
      tokens,
      log: logLine,
      startRelays: inService && ((host) => inService.startRelays(settings.relays, host)),
    });
    running.push(service);
    if (tokens === undefined && settings.allowHosts.some((name) => !loopbackNames.includes(name)))
      logLine(openWarning, "warn");
    if (tokens !== undefined && !loopbackNames.includes(settings.host)) logLine(plainTextWarning, "warn");
    process.stdout.write(`Cairn listens on ${service.url}\n`);
    // Not on stdout, where scripts read the address.
    logStart(`Its console is at ${service.url}/console`, "info");
  } catch (error) {
    shutDown(error instanceof StartFailure ? error.message : `cannot start: ${oneLine(error)}`);
  }
}

/** A service with tokens is probably behind a proxy, which may call it as 127.0.0.1. */
const isOpened = ({ host, allowHosts, tokenFile }: Settings): boolean =>
  tokenFile !== undefined || [host, ...allowHosts].some((name) => !loopbackNames.includes(name));

const openWarning =
  "cairn: warning: this service has no tokens, so every caller that a proxy lets through can read and delete all jobs. Let the proxy check its callers, or use --token-file.";

const plainTextWarning =
  "cairn: warning: this service does not encrypt, so the network can read tokens and messages. Put a proxy with TLS in front of it.";

function main(args: readonly string[]): void {
  try {
    if (args.includes("--help") || args.includes("-h")) process.stdout.write(helpText);
    else void start(readArguments(args));
  } catch (error) {
    logStart(`cairn: ${oneLine(error)}`, "error");
    process.exitCode = 1;
  }
}

// Not `import.meta.main`, which is also true in the bundle of the `cairn` command.
if (/local[\\/]start\.ts$/.test(process.argv[1] ?? "")) main(process.argv.slice(2));

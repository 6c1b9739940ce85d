import { Command, InvalidArgumentError, type ParseOptionsResult } from "commander";
import { inUnit, millisecondsIn } from "../local/time-as-typed.ts";

/** A node of the tree of commands. */
export class CairnCommand extends Command {
  override createCommand(name?: string): CairnCommand {
    return new CairnCommand(name);
  }

  /** `summary` stands in the list of commands. The command's own help adds `details`. */
  explain(summary: string, details = ""): this {
    return this.summary(summary).description(`${summary} ${details.replaceAll(/\s+/g, " ")}`.trim());
  }

  /** Commander takes anything as a value, so `decide … --reason --help` would decide a transaction. */
  override parseOptions(args: string[]): ParseOptionsResult {
    for (const [i, flag] of beforeOperands(args).entries()) {
      if (this.options.some(({ long, required }) => required && long === flag) && /^-./.test(args[i + 1] ?? "")) {
        this.error(`error: ${flag} needs a value. For one that begins with a dash, write ${flag}=${args[i + 1]}`);
      }
    }
    return super.parseOptions(args);
  }
}

/** After `--`, nothing is an option. */
export const beforeOperands = (args: readonly string[]): readonly string[] =>
  args.includes("--") ? args.slice(0, args.indexOf("--")) : args;

/** Collects the values of an option that may be given several times. */
export const repeated = (value: string, earlier: readonly string[] = []): readonly string[] => [...earlier, value];

export const countUpTo =
  (max: number) =>
  (text: string): number => {
    if (/^\d+$/.test(text.trim()) && Number(text) >= 1 && Number(text) <= max) return Number(text);
    throw new InvalidArgumentError(`It must be a whole number from 1 to ${max}.`);
  };

export const TIME_SHAPE =
  "a time such as 30s, 5m, 2h, 1d or 2w. Months and years vary in length, so write them as days";

/** Rounds up to whole seconds. */
export const secondsOf = (text: string): number => {
  const ms = millisecondsIn(text);
  if (ms === undefined) throw new InvalidArgumentError(`It must be ${TIME_SHAPE}.`);
  return Math.ceil(ms / 1_000);
};

/** A negative delay has passed. */
export const delayOf = (text: string): number =>
  text.startsWith("-") && millisecondsIn(text.slice(1)) !== undefined ? 0 : secondsOf(text);

export const secondsUpTo =
  (max: number) =>
  (text: string): number =>
    countUpTo(max)(inUnit(text, "seconds"));

export const portOf = (text: string): number => (text.trim() === "0" ? 0 : countUpTo(65_535)(text));

/** Adds a command with the options of `serveLoopback`. */
export const loopbackCommand = (parent: CairnCommand, name: string, port: number): CairnCommand =>
  parent
    .command(name)
    .option("--port <PORT>", "0 = any free port", portOf, port)
    .option("--url <URL>", "the service; default: CAIRN_URL, or this machine")
    .option("--region <REGION>", "its AWS region, for a custom domain");

/** As the first process of a container, Node ignores signals without a listener. */
export function untilSignal<Server extends { close(): unknown }>(server: Server): Server {
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, server.close);
  return server;
}

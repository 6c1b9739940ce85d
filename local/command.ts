import { Command, type ParseOptionsResult } from "commander";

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

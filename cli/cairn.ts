#!/usr/bin/env node
/** The command: `cairn …`, or `npm run -s cairn -- …` in this repository. */
import { CommanderError } from "commander";
import { withoutPasswords } from "../local/database-url.ts";
import { nodeProblem } from "../local/node-version.ts";
import { version } from "../shared/version.ts";
import { addBackupCommands } from "./backup/command.ts";
import { CairnCommand } from "./command.ts";
import { addConsoleCommand } from "./console/command.ts";
import { addDatabaseCommands } from "./copies/command.ts";
import { addExchangeCommands } from "./exchange/command.ts";
import { Failure } from "./failure.ts";
import { addReceiveCommand } from "./messages/receive.ts";
import { addSendCommands } from "./messages/send.ts";
import { addOperatorCommands } from "./operator-commands.ts";
import { printable, printableLine } from "./output.ts";
import { addProxyCommand } from "./proxy/command.ts";
import { addQueueCommands } from "./queues/create-change-delete.ts";
import { addDeclareCommand } from "./queues/declare.ts";
import { addRelayCommand } from "./relay/command.ts";
import { addStartCommand } from "./start.ts";
import { addStoreCommands } from "./store/command.ts";
import { addTimerCommands } from "./timer/command.ts";
import { addVerifyCommand } from "./verify/command.ts";

const program = new CairnCommand("cairn")
  .usage("COMMAND [options]")
  .version(version, "-V, --version", "show the version")
  .helpOption("-h, --help", "show this help")
  .helpCommand("help [COMMAND]", "Explains a command.")
  .enablePositionalOptions()
  .exitOverride()
  .configureHelp({ subcommandTerm: (command) => command.name() })
  .configureOutput({
    outputError: (text, write) => write(usageError(withoutPasswords(text))),
  })
  .showHelpAfterError()
  .addHelpText(
    "after",
    `
The service is at --url, or CAIRN_URL, or http://127.0.0.1:8080. Calls to AWS are
signed with your usual credentials: AWS_PROFILE, SSO and so on. If the service
wants a token instead, set CAIRN_TOKEN.
The exit code is 0, or 2 if something is left for you to do, or 1 after an error.`,
  );

addStartCommand(program);
addProxyCommand(program);
addBackupCommands(program);
addRelayCommand(program);
addDatabaseCommands(program);

program.commandsGroup("Everyday work:");
addDeclareCommand(program);
addQueueCommands(program);
addSendCommands(program);
addReceiveCommand(program);
addExchangeCommands(program);
addTimerCommands(program);

program.commandsGroup("Find and fix problems:");
addVerifyCommand(program);
addConsoleCommand(program);
addOperatorCommands(program);
addStoreCommands(program);

// A reader such as `head` may leave early. That is no error.
process.stdout.on("error", ({ code, message }: NodeJS.ErrnoException) => {
  if (code !== "EPIPE") fail([`cannot write the output: ${message}`]);
});
process.stderr.on("error", () => {});

let running: Pick<CairnCommand, "outputHelp"> = program;
program.hook("preAction", (_, command) => {
  running = command;
});

try {
  const problem = nodeProblem();
  if (problem !== undefined) throw new Failure([problem]);
  if (process.argv.length > 2) await program.parseAsync();
  else {
    program.outputHelp();
    process.exitCode = 1;
  }
} catch (error) {
  if (error instanceof CommanderError) process.exitCode = error.exitCode;
  else if (error instanceof Failure) {
    fail(error.hasLineBreaks ? error.lines : error.lines.map(printableLine));
    if (error.withHelp) {
      process.stderr.write("\n");
      running.outputHelp({ error: true });
    }
  } else throw error;
}

/** Commander quotes the wrong argument, and may add a line with a suggestion. */
function usageError(text: string): string {
  const lines = text.replace(/^error:/, "cairn:").split(/\n(?=\(Did you mean .*\n$|$)/);
  return lines.map(printableLine).join("\n");
}

function fail(lines: readonly string[]): void {
  process.stderr.write(printable(lines.map((line) => `cairn: ${line}\n`).join("")));
  process.exitCode = 1;
}

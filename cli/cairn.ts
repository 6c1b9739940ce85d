#!/usr/bin/env node
import { Failure } from "./failure.ts";
/** The command line for operators: `cairn …`, or `npm run -s cairn -- …` in this repository. */
import { helpFor, helpText, serviceCommand } from "./service/command.ts";
import { storeCommand } from "./store/command.ts";
import { helpText as storeHelpText } from "./store/help.ts";

const [name, ...args] = process.argv.slice(2);
try {
  // npm installs the packed command on older versions, too, with a warning only.
  if (Number.parseInt(process.versions.node, 10) < 24) throw new Failure([`needs Node 24, not ${process.version}`]);
  if (name === undefined || ["--help", "-h", "help"].includes(name)) {
    process.stdout.write(helpText);
    if (name === undefined) process.exitCode = 1;
  } else if (name === "store") {
    await storeCommand(args);
  } else {
    await serviceCommand(name, args);
  }
} catch (error) {
  if (!(error instanceof Failure)) throw error;
  process.stderr.write(error.lines.map((line) => `cairn: ${line}\n`).join(""));
  if (error.withHelp) process.stderr.write(`\n${name === "store" ? storeHelpText : helpFor(name)}`);
  process.exitCode = 1;
}

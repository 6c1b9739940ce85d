import { Argument } from "commander";
import type { CairnCommand } from "../command.ts";
import { checkedKind, checkedSchema } from "../relay/command.ts";
import { runSwitch } from "./switch.ts";

export function addRedoLogCommand(program: CairnCommand): void {
  program
    .command("redo-log")
    .explain(
      "Turns a database's redo log on or off, which lets `cairn reconcile` repair a restored store.",
      `The log is two columns of the table cairn_transactions, which keep the jobs that each transaction has sent for two
      days. This needs no service, and programs may keep running. The exit code of \`status\` is 2 if the log is off.`,
    )
    .addArgument(new Argument("<ACTION>", "what to do").choices(["on", "off", "status"]))
    .option("--database <URL>", "postgres://… or mysql://…; default: DATABASE_URL, which ps doesn't show")
    .option("--schema <NAME>", "where Cairn's tables are, if there are several such places", checkedSchema)
    .option(
      "--print-sql [KIND]",
      "only print the SQL for a migration; postgres or mysql, default: as in the URL",
      checkedKind,
    )
    .action(runSwitch);
}

import { Option } from "commander";
import { millisecondsIn } from "../../local/time-as-typed.ts";
import { type CairnCommand, repeated, secondsOf } from "../command.ts";
import type { ReconcileOptions } from "../reconcile/reconcile.ts";
import { pastTime } from "../store/command.ts";
import type { FolderWanted } from "./folder.ts";

/** `cairn backup`, `cairn restore` and `cairn reconcile`. They load SQLite on demand. */
export function addBackupCommands(program: CairnCommand): void {
  const onFolder = (nameAndArguments: string): CairnCommand =>
    program
      .command(nameAndArguments)
      .option("--data <FOLDER>", "the service's data folder; default: .cairn [CAIRN_DATA]")
      .option("--table <NAME>", "default: cairn [CAIRN_TABLE]");

  onFolder("backup <FILE>")
    .explain(
      "Copies the data of a service on this machine to a file.",
      "The service may keep running. The file has everything that it had answered when the backup began.",
    )
    .option("--force", "replace FILE if it exists")
    // Only to say what to use instead.
    .addOption(new Option("--database <URL>").hideHelp())
    .action(async (file: string, options: FolderWanted & { readonly force?: true }) =>
      (await import("./backup.ts")).backUp(file, options, options.force === true),
    );

  onFolder("restore <FILE>")
    .explain(
      "Fills a new data folder, or a new schema in PostgreSQL, from a backup.",
      "It keeps prepared transactions, rolls back the others, and ends all sessions. It never replaces data.",
    )
    .option("--database <URL>", "fill the schema <table>_service of this PostgreSQL [CAIRN_DATABASE]")
    .action(async (file: string, options: FolderWanted) => (await import("./restore.ts")).restore(file, options));

  onFolder("reconcile")
    .explain(
      "Makes a restored store agree with its databases, and ends its hold.",
      `By their redo logs, it removes the jobs that were handled after the backup, and sends again those that were sent. Stop the
      service first. It is safe to repeat. The exit code is 2 if something can't be repaired, and the store then stays held.`,
    )
    .option("--database <URL>", "the PostgreSQL with the store [CAIRN_DATABASE]")
    .option("--endpoint <URL>", "the DynamoDB API with the store")
    .option("--region <REGION>", "its AWS region")
    .option("--from <URL>", "an application's database, postgres://… or mysql://…; repeat it for each", repeated)
    .option(
      "--since <TIME>",
      "look back at least to this time, such as 2025-11-30T09:30:00Z, or this long; 2d fills a new store; default: the store's newest change",
      (text) => (millisecondsIn(text) === undefined ? pastTime(text) : Date.now() - secondsOf(text) * 1_000),
    )
    .option("--lost <STORE>", "also repeat the transactions of the lost store with this id; repeatable", repeated)
    .option("--dry-run", "only say what it would do")
    .option("--accept-losses", "repair the rest and end the hold, although something can't be repaired")
    .action(async (options: ReconcileOptions) => (await import("../reconcile/reconcile.ts")).reconcile(options));
}

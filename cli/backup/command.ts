import { Option } from "commander";
import type { CairnCommand } from "../command.ts";
import type { FolderWanted } from "./folder.ts";

/** `cairn backup` and `cairn restore`. They load SQLite on demand. */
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
}

import type { CairnCommand } from "../command.ts";
import { databaseCommand } from "../relay/command.ts";
import type { CopyOptions } from "./verbs.ts";

/** `cairn database …`: a person says what a copied database is. */
export function addDatabaseCommands(program: CairnCommand): void {
  const database = program.command("database").explain(
    "Says whether a copied database is the original, or a staging system.",
    `A process runs jobs only in its own PostgreSQL or MySQL database: one with the name in its CAIRN_ENVIRONMENT, or without names,
      one that is where it was. Both commands give the database that name, and are safe to repeat.`,
  );
  const verb = (name: string): CairnCommand =>
    databaseCommand(database, name).option(
      "--table <NAME>",
      "the table of a store in this database, if it is not cairn",
    );

  verb("resume")
    .explain(
      "Says that this database replaces the original, so that its jobs run.",
      `Stop using the former database first. If the store is not in this database, the command needs the service, and sets the waiting
      rows of a held outbox aside, because they may have been sent. Only with --url, it accepts a service with another store.`,
    )
    .action(async (options: CopyOptions) => (await verbs()).resume(options));

  verb("adopt")
    .explain(
      "Deletes the original's jobs from this copy, and makes it a database of its own.",
      `Empties the outbox, the commit records, and a store in this database, with its queues, timers and subscriptions. It needs no
      service, and the copy then refuses that of the original. It deletes nothing in a database that it has adopted under this name.`,
    )
    .option("--delete-jobs", "without this, it only prints what it would delete")
    .option("--force", "even if the database has not moved, or has this name")
    .action(async (options: CopyOptions) => (await verbs()).adopt(options));
}

const verbs = (): Promise<typeof import("./verbs.ts")> => import("./verbs.ts");

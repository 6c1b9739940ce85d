import { Argument, InvalidArgumentError } from "commander";
import { type Kind, kindOf } from "../../local/database-url.ts";
import { dialects } from "../../local/relay/databases.ts";
import { type Pace, USUAL_PACE } from "../../local/relay/loop.ts";
import { inUnit } from "../../local/time-as-typed.ts";
import { type CairnCommand, countUpTo, repeated, secondsOf, secondsUpTo } from "../command.ts";
import { misuse } from "../failure.ts";
import { databaseUrlOf } from "./database-url.ts";
import { forget } from "./forget.ts";
import { resolve, showStatus } from "./repair.ts";
import { runRelay } from "./run.ts";
import { type SideOptions, withSides } from "./sides.ts";

interface Options extends SideOptions, Pace {
  readonly printSql?: Kind | true;
}

export function addRelayCommand(program: CairnCommand): void {
  const relay = databaseCommand(program, "relay")
    .explain(
      "Sends the messages that other languages write to PostgreSQL or MySQL, until Ctrl-C.",
      `Creates its tables, hands the outbox over to Cairn exactly once, and finishes the transactions of consumers that
      have died. Several may run. It needs the npm package pg or mysql2. \`cairn start --relay\` runs it inside the service.`,
    )
    .usage("[COMMAND] [options]")
    .option("--print-sql [KIND]", "only print the tables' SQL; postgres or mysql, default: as in the URL", checkedKind)
    .option("--poll-ms <N>", "look for new rows so often", pollMsOf, USUAL_PACE.pollMs)
    .option(
      "--recover-seconds <N>",
      "look for unfinished transactions so often",
      secondsUpTo(3_600),
      USUAL_PACE.recoverSeconds,
    )
    .action(async ({ printSql, ...options }: Options) => {
      if (printSql === undefined) return withSides(options, (sides) => runRelay(sides, options));
      const kind = printSql === true ? databaseUrlOf(options.database).kind : printSql;
      process.stdout.write(`${dialects[kind].tables(options.schema)}\n`);
    })
    .commandsGroup("Commands:");

  const status = databaseCommand(relay, "status")
    .explain(
      "Counts the waiting rows, and lists those that are set aside.",
      "The exit code is 2 if any are old or set aside, or if the database is held.",
    )
    .option("--old <AGE>", "when a waiting row is a problem; default: 5m", secondsOf)
    .option("--json", "print JSON")
    .action(({ json = false, old }) => withSides(status.optsWithGlobals(), (sides) => showStatus(sides, json, old)));

  const forgetting = databaseCommand(relay, "forget")
    .explain(
      "Tells Cairn that a relay has stopped for good.",
      `Cairn then no longer reports it as silent. With an ID, this needs only the service, and --database names the
      PostgreSQL with the store, as in \`cairn queues\`.`,
    )
    .argument("[ID]", "the digest from `cairn queues` or an alert, or the id; default: ask the database")
    .option("--table <NAME>", "with an ID and --database: the table, if it is not cairn")
    .action((id: string | undefined) => forget(forgetting.optsWithGlobals(), id));

  const resolving = databaseCommand(relay, "resolve")
    .explain(
      "Sends or deletes rows that are set aside.",
      "`cairn relay status` lists them. The rows that only wait for them in their group are then sent.",
    )
    .addArgument(new Argument("<ACTION>", "what to do with them").choices(["send", "delete"]))
    .argument("[ID...]", "from the column id of cairn_outbox", checkedId)
    .option("--all", "all rows that are set aside")
    .action((action: "send" | "delete", ids: readonly string[], { all = false }) => {
      if (all === ids.length > 0) throw misuse("give either the ids of the rows, or --all");
      return withSides(resolving.optsWithGlobals(), (sides) => resolve(sides, action, all ? undefined : ids));
    });

  for (const verb of ["adopt", "resume"]) {
    relay
      .command(verb, { hidden: true })
      .allowUnknownOption()
      .allowExcessArguments()
      .action(() => {
        throw misuse(
          `relay ${verb} has been removed: run \`cairn database resume\`, which also accepts another service`,
        );
      });
  }
}

export const databaseCommand = (parent: CairnCommand, name: string): CairnCommand =>
  parent
    .command(name)
    .option("--database <URL>", "postgres://… or mysql://…; default: DATABASE_URL, which ps doesn't show")
    .option(
      "--schema <NAME>",
      "where Cairn's tables are; default: cairn, or in MySQL the URL's database",
      checkedSchema,
    )
    .option("--url <URL>", "the service; default: CAIRN_URL, or this machine")
    .option("--region <REGION>", "its AWS region, for a custom domain");

const pollMsOf = (text: string): number => countUpTo(3_600_000)(inUnit(text, "ms"));

export const checkedKind = (text: string): Kind => kindOf(text) ?? refuse("It must be postgres or mysql.");

export const checkedSchema = (text: string): string => text || refuse("It must not be empty.");

const checkedId = (text: string, earlier?: readonly string[]): readonly string[] =>
  /^\d{1,18}$/.test(text) ? repeated(String(BigInt(text)), earlier) : refuse("It must be a whole number.");

const refuse = (rule: string): never => {
  throw new InvalidArgumentError(rule);
};

/** The flags of `cairn start` and `npm start`. */
import { CairnCommand, repeated } from "./command.ts";
import { withoutPasswords } from "./database-url.ts";
import type { StartOptions } from "./settings.ts";

interface Options extends StartOptions {
  readonly data?: string;
  readonly table?: string;
  readonly relay?: readonly string[];
  readonly allowHost?: readonly string[];
  readonly allowTarget?: readonly string[];
}

export const withStartFlags = (command: CairnCommand): CairnCommand =>
  command
    .explain(
      "Runs the service on this machine, until Ctrl-C.",
      `Each option takes precedence over the variable in brackets. A line of the token file is "TOKEN name=admin", or for a token
      that is limited to some queues and exchanges, "TOKEN name=shop send=payments,mail.* receive=orders publish=events".
      CAIRN_OUTLINE_MB limits the memory for the outlines of large backlogs. With your own endpoint, AWS_REGION, AWS_PROFILE and the
      other variables of AWS apply.`,
    )
    .option("--port <PORT>", "0 = any free port; default: 8080 [PORT]")
    .option("--host <ADDRESS>", "where to listen; beyond loopback, it needs tokens; default: 127.0.0.1 [CAIRN_HOST]")
    .option("--token-file <FILE>", "callers need a token from this file; default: all are let in [CAIRN_TOKEN_FILE]")
    .option("--log-format <FORMAT>", "text or json; default: text, or short lines in a terminal [CAIRN_LOG_FORMAT]")
    .option("--allow-host <NAME>", "another host name that callers may use; repeatable [CAIRN_ALLOW_HOST]", repeated)
    .option("--data <FOLDER>", "for one service at a time; default: .cairn [CAIRN_DATA]")
    .option("--database <URL>", "keep all data in this PostgreSQL, which services can share [CAIRN_DATABASE]")
    .option("--allow-fsync-off", "accept a database with fsync=off, which a crash can damage [CAIRN_ALLOW_FSYNC_OFF]")
    .option(
      "--relay <URL>",
      "do the work of `cairn relay` for this database; SCHEMA=URL names its schema; repeatable [CAIRN_RELAY]",
      repeated,
    )
    .option("--table <NAME>", "created if missing; default: cairn [CAIRN_TABLE]")
    .option("--dynamodb-endpoint <URL>", "keep the table in this DynamoDB [DYNAMODB_ENDPOINT]")
    .option("--sqs-endpoint <URL>", "keep the command queue in this SQS [SQS_ENDPOINT]")
    .option("--schedule-seconds <N>", "run the jobs so often; 0 = never; default: 60 [CAIRN_SCHEDULE_SECONDS]")
    .option("--replicas <TABLES>", "up to two, as name[@endpoint],..., for a table in DynamoDB [CAIRN_REPLICAS]")
    .option("--push <QUEUE=MODULE>", "call the module's Lambda handler with the queue's messages; repeatable", repeated)
    .option(
      "--allow-target <TARGET>",
      "ORIGIN=SECRET_NAME of a webhook, or an SQS queue's URL; repeatable [CAIRN_ALLOW_TARGET]",
      repeated,
    )
    .option("--history <RUNS>", "which runs queues keep: all, failures or off; default: all [CAIRN_HISTORY]")
    .option("--sqs-fifo-runs", "new FIFO queues of SQS clients get maxPerGroup 10 [CAIRN_SQS_FIFO_RUNS]");

/** Only renames. `readSettings` interprets the values, so that they mean the same as in a variable. */
export const startOptionsOf = ({ data, table, relay, allowHost, allowTarget, ...others }: Options): StartOptions => ({
  ...others,
  dataDir: data,
  tableName: table,
  relays: relay,
  allowHosts: allowHost,
  allowTargets: allowTarget,
});

/** For `npm start`. Throws if an argument is wrong. After it has printed the help, it throws a `CommanderError`. */
export function readArguments(args: readonly string[]): StartOptions {
  const command = withStartFlags(new CairnCommand("npm start --"))
    .exitOverride()
    .configureOutput({
      outputError(text) {
        throw new Error(withoutPasswords(text.replace(/^error: /, "").trim()));
      },
    });
  return startOptionsOf(command.parse(args, { from: "user" }).opts());
}

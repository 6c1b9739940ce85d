import { InvalidArgumentError, Option } from "commander";
import type { Query } from "../client/src/queues/matching.ts";
import { isShortText } from "../client/src/sending/limits.ts";
import { OLD_SECONDS } from "../shared/diagnosis/diagnosis.ts";
import { type CairnCommand, repeated, secondsOf } from "./command.ts";
import { misuse } from "./failure.ts";
import { COMMON_FILTERS, filterOf, withFilters } from "./filter.ts";
import { showCohort } from "./history/cohort.ts";
import { showFailures } from "./history/failures.ts";
import { retryFailures } from "./history/retry.ts";
import { addRunsCommand } from "./history/runs.ts";
import { cancelKey, purgeKey, showKey, showOutcome } from "./messages/by-key.ts";
import { PURGED_STATES, purge, redrive, runNow, showMessages, type Wanted } from "./messages/list-redrive-purge.ts";
import { showWait, showWaitOfKey } from "./messages/why.ts";
import { showQueues } from "./queues/list.ts";
import { changeQueue, endLeases, showQueue } from "./queues/show.ts";
import { onService, serviceCommand } from "./service/action.ts";
import type { Report } from "./service/report.ts";
import type { Service } from "./service/service.ts";
import { endSession, showSession, showSessions } from "./sessions/list-show-end.ts";
import { decide, forget, showBranch, showInDoubt } from "./transactions/in-doubt-decide.ts";

interface Options {
  readonly all?: boolean;
  readonly sort?: "newest" | "largest";
  readonly old?: number;
  readonly set?: readonly string[];
  readonly endLeases?: boolean;
  readonly session?: string;
  readonly state?: string;
  readonly messageKey?: string;
  readonly wait?: number;
  readonly to?: string;
  readonly reason?: string;
  readonly end?: boolean;
}

/** The commands that find out why messages are stuck, and fix it. */
export function addOperatorCommands(program: CairnCommand): void {
  serviceCommand(program, "queues")
    .explain("Lists queues, those with problems first. Begin here.")
    .option("--old <AGE>", "when a waiting message or transaction is a problem; default: 5m", secondsOf)
    .option("--all", "show more than 20 queues, and all dead-letter queues")
    .action(onService((service, { old = OLD_SECONDS, all = false }: Options) => showQueues(service, old, all)));

  serviceCommand(program, "queue <QUEUE> [SEQUENCE...]")
    .explain("Shows a queue's settings and messages, and who has leases.")
    .option("--set <SETTING=VALUE>", "change a setting, such as maxMessages=1000; repeatable", repeated)
    .option("--end-leases", "take all leased messages, or those with the given sequences, from their consumers")
    .option("--session <SESSION>", "end only the leases of this session")
    .action(onService(onQueue));

  const failures = serviceCommand(program, "failures [QUEUE]")
    .explain(
      "Groups the messages that have failed by their error.",
      "It counts the dead letters, the retrying messages and the dropped ones of all queues, or of one, and lists the stuck ones.",
    )
    .option("--all", "show more than the first 20 groups")
    .addOption(new Option("--sort <ORDER>", "which groups come first; default: newest").choices(["newest", "largest"]))
    .action(
      onService((service, queue: string | undefined, options: Options) =>
        showFailures(service, queue, filterOf(service, options) ?? {}, options),
      ),
    );
  withFilters(failures, "messageId", "key", "cohort");

  const retrying = serviceCommand(program, "retry [QUEUE]")
    .explain(
      "Retries all the failed messages that match, in all queues or in one.",
      "It redrives the dead letters that `cairn failures` finds with the same filters, and ends the waits of the retrying messages.",
    )
    .option("--all", "retry all of them, without a filter")
    .action(onService(onRetry));
  withFilters(retrying, "messageId", "key", "cohort");

  serviceCommand(program, "cohort")
    .explain("Shows the progress of a cohort, and its failed jobs.", "The exit code is 2 unless all its jobs are done.")
    .argument("<ID>", "its id, which is also the key of its final job's timer", keyOf)
    .action(onService(showCohort));

  addRunsCommand(program);

  const messages = serviceCommand(program, "messages <QUEUE>")
    .explain("Shows the messages of a queue without taking them.", "--json shows whole bodies and errors.")
    .option("--state <STATE>", "available (the default), retrying, stuck, delayed, leased or held")
    .option("--id <ID>", "find messages by their id, in any state, or else in the dead-letter queue")
    .addOption(keyOption("find the messages with this key, in any state", ["state", "id", "after", "limit"]))
    .option("--after <SEQUENCE>", "begin after this message")
    .option("--limit <N>", "at most 500; default: 20")
    .action(onService(onMessages));
  withFilters(messages, "source", "cohort");

  serviceCommand(program, "why <QUEUE> [SEQUENCE]")
    .explain("Says what a job waits for, and how many are ahead of it.")
    .addOption(keyOption("ask about the waiting job with this key", []))
    .action(onService(onWhy));

  serviceCommand(program, "cancel <QUEUE>")
    .explain(
      "Cancels the jobs with a key, even a running one.",
      "The transaction of a cancelled job never commits. The exit code is 2 if the key has no job, or if it is too late.",
    )
    .argument("<KEY>", "the key with which they were sent", keyOf)
    .action(onService(cancelKey));

  serviceCommand(program, "outcome <QUEUE>")
    .explain(
      "Shows how the job with a key has ended, and its result.",
      "It has a result if its consumer has keepResults. The exit code is 2 unless the job is done.",
    )
    .argument("<KEY>", "the key with which it was sent", keyOf)
    .option("--wait <TIME>", "wait so long for its end, such as 5m; default: 0s", secondsOf)
    .action(
      onService((service, queue: string, key: string, { wait = 0 }: Options) => showOutcome(service, queue, key, wait)),
    );

  const runningNow = serviceCommand(program, "run-now <QUEUE> [SEQUENCE...]")
    .explain(
      "Ends the delays of messages, such as the wait for a retry.",
      "A message of a group still waits for its turn.",
    )
    .option("--all", "all that wait for a retry; those that were sent with a delay stay")
    .action(onService(onRunNow));
  withFilters(runningNow, "source", "messageId", "key", "cohort");

  const redriving = serviceCommand(program, "redrive <QUEUE> [SEQUENCE...]")
    .explain(
      "Returns dead letters to the queues that they came from.",
      "Moves all available messages, those with the given sequences, or all that match the filters.",
    )
    .option("--to <QUEUE>", "move them to this queue instead")
    .action(
      onService((service, queue: string, sequences: string[], options: Options) =>
        redrive(service, queue, unique(sequences), options.to, filterInstead(service, sequences, options)),
      ),
    );
  withFilters(redriving, "source", "messageId", "key", "cohort");

  const purging = serviceCommand(program, "purge <QUEUE> [SEQUENCE...]")
    .explain("Deletes messages.", "Held ones stay. Leased ones need --state leased and their sequences.")
    .option("--state <STATE>", "available (the default), retrying, delayed, which includes retrying, stuck or leased")
    .option("--all", "delete all messages in that state")
    .addOption(keyOption("delete the waiting, delayed and retrying messages with this key", ["state", "all", "id"]))
    .action(onService(onPurge));
  withFilters(purging, "source", "messageId", "cohort");

  serviceCommand(program, "in-doubt [XID]")
    .explain(
      "Lists the transactions that are prepared and wait for a decision.",
      "With an XID, shows this transaction, or for 24 h after its end the outcome.",
    )
    .option("--all", "add those that are not prepared; they are rolled back when their time is over")
    .action(onService(onInDoubt));

  serviceCommand(program, "decide <XID> <commit|rollback|forget>")
    .explain(
      "Decides a transaction in doubt whose transaction manager is lost.",
      `The decision is applied at once and can't be undone. The transaction stays listed, so that its transaction
      manager can ask for the outcome. If that will never return, "forget" removes it from the list.`,
    )
    .option("--reason <TEXT>", "why; commit and rollback need it")
    .action(onService(onDecide));

  serviceCommand(program, "sessions")
    .explain("Lists the attached sessions, and ended ones with unfinished work.", "Those with work come first.")
    .option("--all", "show more than the first 20 sessions")
    .action(onService((service, { all = false }: Options) => showSessions(service, all)));

  serviceCommand(program, "session <SESSION>")
    .explain("Shows a session's transactions and commands.")
    .option("--end", "for a client that is gone: end its leases, and roll back what it has not prepared")
    .action(onService((service, name: string, { end }: Options) => (end ? endSession : showSession)(service, name)));
}

function onQueue(service: Service, queue: string, sequences: string[], options: Options): Promise<Report> {
  const { set, session } = options;
  if (session !== undefined && !options.endLeases) throw misuse("--session needs --end-leases");
  if (session !== undefined && sequences.length > 0) throw misuse("sequences and --session can't be combined");
  if (options.endLeases && set) throw misuse("--set and --end-leases can't be combined");
  if (options.endLeases) return endLeases(service, queue, unique(sequences), session);
  if (sequences.length > 0) throw misuse(`unexpected argument ${sequences[0]}`);
  return set ? changeQueue(service, queue, set) : showQueue(service, queue);
}

const keyOption = (does: string, conflicts: string[]): Option =>
  new Option("--message-key <KEY>", does)
    .conflicts([...conflicts, ...COMMON_FILTERS, "source", "cohort"])
    .argParser(keyOf);

const keyOf = (key: string): string => {
  if (isShortText(key)) return key;
  throw new InvalidArgumentError("It must have 1 to 255 characters.");
};

function onMessages(service: Service, queue: string, options: Wanted & Options): Promise<Report> {
  const { messageKey, id: _, ...others } = options;
  if (messageKey !== undefined) return showKey(service, queue, messageKey);
  return showMessages(service, queue, { ...options, where: filterOf(service, others) });
}

function onWhy(
  service: Service,
  queue: string,
  sequence: string | undefined,
  { messageKey }: Options,
): Promise<Report> {
  if (sequence === undefined && messageKey !== undefined) return showWaitOfKey(service, queue, messageKey);
  if (sequence !== undefined && messageKey === undefined && /^\d+$/.test(sequence))
    return showWait(service, queue, sequence);
  throw misuse("say which job: either a sequence that `cairn messages` shows, or --message-key");
}

function onRetry(service: Service, queue: string | undefined, options: Options): Promise<Report> {
  const where = filterOf(service, options);
  if (where === undefined && !options.all) throw misuse("say which failures: a filter such as --since 12h, or --all");
  return retryFailures(service, queue, where ?? {});
}

function onRunNow(service: Service, queue: string, sequences: string[], options: Options): Promise<Report> {
  const where = filterInstead(service, sequences, options);
  return runNow(service, queue, where ? [] : chosen(sequences, options.all), where);
}

function onPurge(service: Service, queue: string, sequences: string[], options: Options): Promise<Report> {
  const { all, messageKey } = options;
  if (messageKey !== undefined && sequences.length > 0) throw misuse("sequences and --message-key can't be combined");
  if (messageKey !== undefined) return purgeKey(service, queue, messageKey);
  const state = PURGED_STATES.find((one) => one === options.state);
  if (state !== options.state) throw misuse(`--state must be one of ${PURGED_STATES.join(", ")}, not ${options.state}`);
  if (state === "leased" && (all || sequences.length === 0)) throw misuse("--state leased needs sequences");
  const where = filterInstead(service, sequences, options);
  return purge(service, queue, where ? [] : chosen(sequences, all), state, where);
}

function filterInstead(service: Service, sequences: readonly string[], options: Options): Query | undefined {
  const where = filterOf(service, options);
  if (where !== undefined && sequences.length > 0) throw misuse("sequences and filters can't be combined");
  return where;
}

/** None with --all. */
function chosen(sequences: readonly string[], all: boolean | undefined): readonly string[] {
  if (sequences.length > 0 && all) throw misuse("sequences and --all can't be combined");
  if (sequences.length > 0 || all) return unique(sequences);
  throw misuse("say which messages: the sequences that `cairn messages` shows, a filter, or --all");
}

function onInDoubt(service: Service, xid: string | undefined, { all = false }: Options): Promise<Report> {
  if (xid === undefined) return showInDoubt(service, all);
  if (all) throw misuse("an XID and --all can't be combined");
  return showBranch(service, xid);
}

function onDecide(service: Service, xid: string, verb: string, { reason }: Options): Promise<Report> {
  if (verb === "forget" && reason === undefined) return forget(service, xid);
  if (verb === "forget") throw misuse("forget takes no --reason");
  if (verb !== "commit" && verb !== "rollback") throw misuse(`decide commit, rollback or forget, not ${verb}`);
  if (!reason?.trim()) throw misuse(`${verb} needs a --reason, which is stored with the transaction`);
  return decide(service, xid, verb, reason);
}

/** A repeated sequence would be reported as a message that is not available. */
const unique = (sequences: readonly string[]): readonly string[] => [...new Set(sequences)];

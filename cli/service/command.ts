import type { ParseArgsConfig } from "node:util";
import { CairnError } from "../../client/src/errors.ts";
import { Failure, misuse, parseOrRefuse } from "../failure.ts";
import { decide, forget, showBranch, showInDoubt } from "./branches.ts";
import { purge, redrive, showMessages } from "./messages.ts";
import { changeQueue, endLeases, showQueue } from "./queue.ts";
import { showQueues } from "./queues.ts";
import { nextSteps, PAGE, paragraphs, type Report } from "./report.ts";
import { connect, type Service } from "./service.ts";
import { endSession, showSession, showSessions } from "./sessions.ts";

const options = {
  json: { type: "boolean" },
  help: { type: "boolean", short: "h" },
  url: { type: "string" },
  region: { type: "string" },
  all: { type: "boolean" },
  old: { type: "string" },
  "end-leases": { type: "boolean" },
  session: { type: "string" },
  set: { type: "string", multiple: true },
  id: { type: "string" },
  after: { type: "string" },
  limit: { type: "string" },
  to: { type: "string" },
  reason: { type: "string" },
  end: { type: "boolean" },
} as const satisfies ParseArgsConfig["options"];

type OptionName = keyof typeof options;

/** Options of every command. */
const common: readonly string[] = ["json", "help", "url", "region"] satisfies readonly OptionName[];

interface Command {
  /** What follows the command's name. */
  readonly usage: string;
  readonly summary: string;
  readonly details?: string;
  readonly options: readonly OptionName[];
  /** How many arguments it takes. */
  readonly min: number;
  readonly max: number;
  readonly run: (service: Service, args: readonly string[], values: Values) => Promise<Report>;
}

const all: Readonly<Record<string, Command>> = {
  queues: {
    usage: "[--old AGE] [--all]",
    summary: "Lists queues, those with problems first. Begin here.",
    details: `A message or a prepared transaction that waits is a problem after AGE, such as 30s, 5m or 2h [5m].
Without --all, shows only the first 20 queues.`,
    options: ["old", "all"],
    min: 0,
    max: 0,
    run: (service, _, { old = "5m", all }) => showQueues(service, secondsOf(old), all === true),
  },
  queue: {
    usage: "QUEUE [--set SETTING=VALUE]... | QUEUE --end-leases [--session SESSION | SEQUENCE...]",
    summary: "Shows a queue's settings and messages, and who has leases.",
    details: `--end-leases returns leased messages to the queue: all, those of one session, or those with the given
sequences. Their consumers can't settle them any more. --set changes a setting, such as maxMessages=1000.`,
    options: ["end-leases", "session", "set"],
    min: 1,
    max: 1 + PAGE,
    run(service, [queue = "", ...sequences], { set = [], "end-leases": endsLeases, session }) {
      if (session !== undefined && endsLeases !== true) throw misuse("--session needs --end-leases");
      if (session !== undefined && sequences.length > 0) throw misuse("sequences and --session can't be combined");
      if (endsLeases === true && set.length === 0) return endLeases(service, queue, unique(sequences), session);
      if (endsLeases === true) throw misuse("--set and --end-leases can't be combined");
      if (sequences.length > 0) throw misuse(`unexpected argument ${sequences[0]}`);
      return set.length > 0 ? changeQueue(service, queue, set) : showQueue(service, queue);
    },
  },
  messages: {
    usage: "QUEUE [--id ID] [--after SEQUENCE] [--limit N]",
    summary: "Shows the available messages of a queue without taking them.",
    details: `--id finds messages by their id, in any state. --json shows whole bodies. N is at most 500 [20].`,
    options: ["id", "after", "limit"],
    min: 1,
    max: 1,
    run: (service, [queue = ""], wanted) => showMessages(service, queue, wanted),
  },
  redrive: {
    usage: "QUEUE [SEQUENCE]... [--to QUEUE]",
    summary: "Returns dead letters to the queues that they came from.",
    details: "Moves all available messages, or those with the given sequences. --to moves them to another queue.",
    options: ["to"],
    min: 1,
    max: 1 + PAGE,
    run: (service, [queue = "", ...sequences], { to }) => redrive(service, queue, unique(sequences), to),
  },
  purge: {
    usage: "QUEUE SEQUENCE... | QUEUE --all",
    summary: "Deletes messages.",
    details: "Deletes available messages: those with the given sequences, or all. Leased and held ones stay.",
    options: ["all"],
    min: 1,
    max: 1 + PAGE,
    run(service, [queue = "", ...sequences], { all }) {
      if (sequences.length > 0 && all === true) throw misuse("sequences and --all can't be combined");
      if (sequences.length === 0 && all !== true) {
        throw misuse("say which messages: the sequences that `cairn messages` shows, or --all");
      }
      return purge(service, queue, unique(sequences));
    },
  },
  "in-doubt": {
    usage: "[XID | --all]",
    summary: "Lists the transactions that are prepared and wait for a decision.",
    details: `--all adds the transactions that are not prepared. They are rolled back when their time is over.
With an XID, shows this transaction, or for 24 h after its end the outcome.`,
    options: ["all"],
    min: 0,
    max: 1,
    run(service, [xid], { all }) {
      if (xid === undefined) return showInDoubt(service, all === true);
      if (all === true) throw misuse("an XID and --all can't be combined");
      return showBranch(service, xid);
    },
  },
  decide: {
    usage: 'XID commit|rollback --reason "…" | XID forget',
    summary: "Decides a transaction in doubt whose transaction manager is lost.",
    details: `The decision is applied at once and can't be undone. The transaction stays listed, so that its
transaction manager can ask for the outcome. If that will never return, \`forget\` removes it from the list.`,
    options: ["reason"],
    min: 2,
    max: 2,
    run(service, [xid = "", verb], { reason }) {
      if (verb === "forget" && reason === undefined) return forget(service, xid);
      if (verb === "forget") throw misuse("forget takes no --reason");
      if (verb !== "commit" && verb !== "rollback") throw misuse(`decide commit, rollback or forget, not ${verb}`);
      if (reason === undefined || reason.trim() === "") {
        throw misuse(`${verb} needs a --reason, which is stored with the transaction`);
      }
      return decide(service, xid, verb, reason);
    },
  },
  sessions: {
    usage: "[--all]",
    summary: "Lists the attached sessions, and ended ones with unfinished work. Those with work come first.",
    details: "Without --all, shows only the first 20 sessions.",
    options: ["all"],
    min: 0,
    max: 0,
    run: (service, _, { all }) => showSessions(service, all === true),
  },
  session: {
    usage: "SESSION [--end]",
    summary: "Shows a session's transactions and commands.",
    details: `--end detaches it, for a client that is gone: its leases end, and what it has not prepared is rolled back.`,
    options: ["end"],
    min: 1,
    max: 1,
    run: (service, [name = ""], { end }) => (end === true ? endSession(service, name) : showSession(service, name)),
  },
};

const commands: ReadonlyMap<string, Command> = new Map(Object.entries(all));

const summaries = Object.entries(all).map(([name, { summary }]) => `${name.padEnd(9)}  ${summary}`);

export const helpText = `Usage: cairn COMMAND [--json] [--url URL] [--region REGION]

${summaries.join("\n")}
store      Compares, exports, repairs and replicates tables. Needs no running service.

\`cairn COMMAND --help\` explains a command. The service is at URL, or CAIRN_URL, or on this machine
[http://127.0.0.1:8080]. Calls to AWS are signed with your usual credentials: AWS_PROFILE, SSO and so on.
If the service wants a JWT instead, set CAIRN_TOKEN.
The exit code is 0, or 2 if something is left for you to do, or 1 if the command failed.
`;

/** The usage of one command, or of all if there is no such command. */
export const helpFor = (name = ""): string => {
  const command = commands.get(name);
  return command === undefined ? helpText : `Usage: cairn ${name} ${command.usage}`.trimEnd().concat("\n");
};

/** Runs `cairn <name> <args>`. Sets the exit code if it is not 0. */
export const serviceCommand = async (name: string, args: readonly string[]): Promise<void> => {
  const command = commands.get(name);
  if (command === undefined) throw misuse(`unknown command ${name}`);
  const { values, positionals } = parsed(name, command, args);
  if (values.help === true) {
    const { summary, details = "" } = command;
    process.stdout.write([helpFor(name), summary, details].join("\n").trimEnd().concat("\n"));
    return;
  }
  try {
    const { data, text, next = [], isOpen } = await command.run(await connect(values), positionals, values);
    process.stdout.write(
      values.json === true ? `${JSON.stringify(data, null, 2)}\n` : paragraphs(text, nextSteps(next)),
    );
    if (isOpen === true) process.exitCode = 2;
  } catch (error) {
    throw error instanceof CairnError ? refused(error) : error;
  }
};

const parsed = (name: string, { options: own, min, max }: Command, args: readonly string[]) => {
  const { values, positionals } = parseOrRefuse(options, args);
  if (values.help === true) return { values, positionals };
  const other = Object.keys(values).find(
    (option) => !common.includes(option) && !own.some((known) => known === option),
  );
  if (other !== undefined) throw misuse(`${name} takes no --${other}`);
  if (positionals.length > max) throw misuse(`unexpected argument ${positionals[max]}`);
  if (positionals.length < min) throw misuse(`${name} needs ${min === 1 ? "a name" : `${min} arguments`}`);
  return { values, positionals };
};

type Values = ReturnType<typeof parseOrRefuse<typeof options>>["values"];

const refused = ({ code, message }: CairnError): Failure =>
  new Failure([
    message,
    ...(code === "forbidden" || code === "unauthorized"
      ? ["your credentials may not do that: use those of an operator (AWS_PROFILE or CAIRN_TOKEN)"]
      : []),
  ]);

/** A repeated sequence would be reported as a message that is not available. */
const unique = (sequences: readonly string[]): readonly string[] => [...new Set(sequences)];

const unitSeconds: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3_600, d: 86_400 };

const secondsOf = (text: string): number => {
  const [, count, unit = ""] = /^(\d{1,6})([smhd])$/.exec(text) ?? [];
  if (count === undefined) throw misuse(`--old must be an age such as 30s, 5m or 2h, not "${text}"`);
  return Number(count) * (unitSeconds[unit] ?? 1);
};

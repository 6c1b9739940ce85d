/** `cairn declare`. Each of its options is a short form of `--set`, so both read a value in the same way. */
import { Option } from "commander";
import { type CairnCommand, repeated } from "../command.ts";
import { onService, serviceCommand } from "../service/action.ts";
import type { Report } from "../service/report.ts";
import { queueOf, type Service } from "../service/service.ts";
import { typed } from "../service/typed.ts";
import { settingsOf } from "./show.ts";

const SETTINGS: readonly Option[] = [
  new Option("--max-deliveries <N>", "the attempts of a job; default: 20"),
  new Option("--dead-letter-queue <QUEUE>", "keeps the failed jobs; default: QUEUE.dead-letters"),
  new Option("--lease-seconds <TIME>", "how long a consumer has a job without renewing its lease"),
  new Option("--message-ttl-seconds <TIME>", "a job expires after this time"),
  new Option("--max-messages <N>", "the queue is full with so many jobs"),
  new Option("--max-bytes <N>", "the queue is full with so many bytes"),
  new Option("--rate-limit <RATE>", "for all consumers together, such as 100/min"),
  new Option("--max-per-group <N>", "a consumer of batches gets so many jobs of a group in one batch"),
  new Option("--priorities <N>", "the number of lanes for priorities"),
  new Option("--tenants", "tenants take turns"),
  new Option("--max-per-tenant <N>", "so many jobs of a tenant run at once"),
  new Option("--partitions <N>", "spreads the jobs for more throughput"),
  new Option("--history <RUNS>", "which runs to keep: all, failures or off"),
];

interface Options extends Readonly<Record<string, unknown>> {
  readonly set?: readonly string[];
}

export function addDeclareCommand(program: CairnCommand): void {
  const command = serviceCommand(program, "declare <QUEUE>").explain(
    "Creates a queue, or gives it these settings.",
    "It does what the client's declare() does. A setting that the last declaration named and this one omits gets its default, unless this one has no settings.",
  );
  for (const { flags, description } of SETTINGS) command.option(flags, description);
  command
    .option("--set <SETTING=VALUE>", "any setting, such as overflow=ring; repeatable", repeated)
    .action(onService(declareQueue));
}

async function declareQueue(service: Service, queue: string, options: Options): Promise<Report> {
  const given = SETTINGS.map((option) => option.attributeName()).filter((name) => name in options);
  const changes = [...given.map((name) => `${name}=${options[name]}`), ...(options.set ?? [])];
  await queueOf(service, queue).declare(settingsOf(changes));
  return {
    data: { queue },
    text: `Queue ${queue} is ready.`,
    next: [{ command: typed("send", [queue, "hello"]), does: "send a message" }],
  };
}

import { CairnError } from "../../client/src/errors.ts";
import { type CairnCommand, repeated } from "../command.ts";
import { Failure } from "../failure.ts";
import { onService, serviceCommand } from "../service/action.ts";
import type { Report } from "../service/report.ts";
import type { Service } from "../service/service.ts";
import { queueOf } from "../service/service.ts";
import { typed } from "../service/typed.ts";
import { changeQueue, settingsOf } from "./show.ts";

interface Options {
  readonly set?: readonly string[];
  readonly withMessages?: true;
  readonly force?: true;
}

const SET = "such as leaseSeconds=5m, deadLetterQueue=failed or rateLimit=100/min; repeatable";

/** `cairn create`, `cairn change`, `cairn pause`, `cairn resume` and `cairn delete`. */
export function addQueueCommands(program: CairnCommand): void {
  serviceCommand(program, "create <QUEUE>")
    .explain(
      "Creates a queue, unless it exists with the same settings.",
      "To give an existing queue these settings too, use `cairn declare`.",
    )
    .option("--set <SETTING=VALUE>", SET, repeated)
    .action(onService(createQueue));

  serviceCommand(program, "change <QUEUE>")
    .explain("Changes settings of a queue.", "The value null removes a setting.")
    .requiredOption("--set <SETTING=VALUE>", SET, repeated)
    .action(onService((service, queue: string, { set = [] }: Options) => changeQueue(service, queue, set)));

  serviceCommand(program, "pause <QUEUE>")
    .explain("Stops the deliveries of a queue to all consumers.", "It still takes new messages.")
    .action(onService(pauseQueue));

  serviceCommand(program, "resume <QUEUE>")
    .explain("Delivers the messages of a paused queue again.")
    .action(onService(resumeQueue));

  serviceCommand(program, "delete <QUEUE>")
    .explain("Deletes an empty queue.")
    .option("--with-messages", "even if it has messages: they go to its dead-letter queue, or are dropped")
    .option(
      "--force",
      "even if it is a dead-letter queue: the failed jobs of the other queues then stay where they are",
    )
    .action(onService(deleteQueue));
}

async function createQueue(service: Service, queue: string, { set = [] }: Options): Promise<Report> {
  await service.cairn.connection.call("PUT", `/queues/${queueOf(service, queue).name}`, { body: settingsOf(set) });
  return {
    data: { queue },
    text: `Queue ${queue} is ready.`,
    next: [{ command: typed("send", [queue, "hello"]), does: "send a message" }],
  };
}

async function pauseQueue(service: Service, queue: string): Promise<Report> {
  return {
    data: { queue, ...(await queueOf(service, queue).change({ paused: true })) },
    text: `Queue ${queue} is paused. Consumers keep the messages that they have. In AWS, they may get more for up to 30 s.`,
    next: [{ command: typed("resume", [queue]), does: "deliver its messages again" }],
  };
}

async function resumeQueue(service: Service, queue: string): Promise<Report> {
  const settings = await queueOf(service, queue).change({ paused: false });
  const isPushPaused = settings.push?.paused === true;
  return {
    data: { queue, ...settings },
    text: `Queue ${queue} is resumed${isPushPaused ? ", but its subscription is paused" : ""}.`,
    next: [
      isPushPaused && {
        command: typed("change", [queue], { set: "push.paused=false" }),
        does: "push its messages again",
      },
    ],
  };
}

async function deleteQueue(service: Service, queue: string, { withMessages, force }: Options): Promise<Report> {
  try {
    await queueOf(service, queue).delete({ ifEmpty: !withMessages, force: force === true });
  } catch (error) {
    if (!(error instanceof CairnError) || error.code !== "precondition-failed") throw error;
    throw new Failure([
      error.message,
      `to delete it anyway: ${typed("delete", [queue], { "with-messages": true, force })}`,
    ]);
  }
  return { data: { queue, deleted: true }, text: `Queue ${queue} is deleted.` };
}

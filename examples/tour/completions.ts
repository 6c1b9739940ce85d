import { check, say } from "./output.ts";
import type { Stage } from "./stage.ts";
import { attach, lease } from "./steps.ts";

interface Command {
  readonly commandId: string;
}

const QUEUES = ["mail", "audit"];

export async function commandsCompleteOnce(stage: Stage): Promise<void> {
  for (const queue of QUEUES) {
    await stage.call("PUT", `/queues/${queue}`);
    await stage.call("PUT", "/exchanges/amq.fanout/bindings", { queue });
  }
  const session = await attach(stage, "events");
  const later = { ...session, isAsync: true };

  say("A publish to both queues is answered at once, and completes on its own.");
  const event = { messages: [{ body: "order paid" }] };
  const publish = await stage.call<Command>("POST", "/exchanges/amq.fanout/messages", event, later);
  check("the publish has completed once", await completedAfter(stage, "0"), [publish.commandId]);
  check("each queue has the message by then", await depths(stage), [1, 1]);

  say("Each copy is accepted by a command of its own.");
  const accepts: string[] = [];
  for (const queue of QUEUES) {
    const copy = await lease(stage, queue, session);
    accepts.push((await stage.call<Command>("POST", "/deliveries/accept", copy, later)).commandId);
  }
  check("an accept has completed for each dequeue", await completedAfter(stage, publish.commandId), accepts);
  check("both copies are gone", await depths(stage), [0, 0]);
  const items = await stage.items(/^SESSION#events COM/);
  const kinds = items?.map(({ sk }) => String(sk).split("#")[0]);
  if (kinds) check("a completion has replaced each command", kinds, Array(3).fill("COMPLETION"));
}

/** Waits for the session's commands, and lists those that have succeeded. */
async function completedAfter(stage: Stage, after: string): Promise<readonly string[]> {
  await stage.call("POST", "/sessions/events/sync");
  const path = `/sessions/events/completions?after=${after}`;
  const { completions } = await stage.call<{ completions: (Command & { status: number })[] }>("GET", path);
  return completions.filter(({ status }) => status < 300).map(({ commandId }) => commandId);
}

async function depths(stage: Stage): Promise<readonly number[]> {
  const found: number[] = [];
  for (const queue of QUEUES) {
    const { stats } = await stage.call<{ stats: Record<"available" | "leased", string> }>("GET", `/queues/${queue}`);
    found.push(Number(stats.available) + Number(stats.leased));
  }
  return found;
}

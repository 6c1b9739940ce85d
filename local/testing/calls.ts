/** Answers the calls with which a `Cairn` declares and sends, in place of a service. */
import { randomUUID } from "node:crypto";
import type { MessageInput, TimerInput } from "../../client/src/api.ts";
import type { Target, Work } from "../../client/src/coordinator/branch.ts";
import { guardedChangeBody } from "../../shared/api/requests/queues.ts";
import { deleteNulls, parseWith } from "../../shared/api/validation.ts";
import { dueAtMsOf } from "./outbox.ts";
import type { Savepoints } from "./savepoints.ts";

/** The fields of those calls' bodies. */
interface Body extends TimerInput, Pick<Work, "timers"> {
  readonly messages: readonly MessageInput[];
  readonly routingKey: string;
  readonly enqueue: readonly (Target & Pick<Body, "messages">)[];
}

export async function answer(savepoints: Savepoints, method: string, path: string, body: Body): Promise<unknown> {
  const url = new URL(path, "http://cairn.invalid");
  const [, kind, name = "", part = "", inPath = ""] = url.pathname.split("/");
  const key = url.searchParams.get("key") ?? inPath;
  const store = (enqueue: Body["enqueue"], timers: Body["timers"] = []): Promise<void> => {
    const sent = enqueue.flatMap(({ messages, ...target }) => messages.map((message) => ({ target, message })));
    return savepoints.run((outbox) => outbox.store({ sent, timers }));
  };
  switch (`${method} ${kind} ${part}`.trim()) {
    case "PATCH queues": {
      const json = JSON.parse(JSON.stringify(body));
      deleteNulls(guardedChangeBody, json);
      const settings = parseWith(guardedChangeBody, json);
      if ("refusal" in settings) throw new TypeError(settings.detail);
      return body;
    }
    case "PUT exchanges":
    case "PUT exchanges bindings":
      return body;
    case "POST queues messages":
    case "POST exchanges messages": {
      const target = kind === "queues" ? { queue: name } : { exchange: name, routingKey: body.routingKey };
      await store([{ ...target, messages: body.messages }]);
      const queues = kind === "queues" ? [target] : [];
      const messages = body.messages.map(({ messageId = randomUUID() }) => ({ messageId, duplicate: false, queues }));
      return { messages, completed: true };
    }
    case "POST dtx commit":
      return store(body.enqueue, body.timers);
    case "PUT queues timers":
      await store([], [{ queue: name, key, ...body }]);
      return { dueAt: dueAtMsOf(body) };
    case "DELETE queues timers":
      return { cancelled: await savepoints.run((outbox) => outbox.cancelTimer(name, key)) };
    default:
      throw leftOut(`${method} ${url.pathname}`);
  }
}

export const leftOut = (call: string): Error =>
  new Error(
    `testCairn has no service, so it leaves out ${call}. To see jobs, call sentJobs(). To get a result, call runJobs(), ` +
      "which returns each job with its value. Test anything else with openCairn",
  );

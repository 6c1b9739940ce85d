import type { Run } from "../../../client/src/queues/history.ts";
import { historyByMode } from "../../../shared/domain/history.ts";
import type { Client } from "../http/client.ts";
import type { Delivery, MessageInput } from "../http/shapes.ts";
import { unique } from "../names.ts";
import { expectOk } from "./moves.ts";
import { idsOf } from "./outcomes.ts";

/** A new queue that keeps all its runs. A message that is given as a text has that text as its body and its id. */
export async function queueWithHistory(
  c: Client,
  messages: readonly (string | MessageInput)[] = [],
  settings: object = {},
): Promise<string> {
  const queue = unique();
  expectOk(
    await c.call("PUT", `/queues/${queue}`, {
      body: { deadLetterQueue: null, history: historyByMode.all, ...settings },
    }),
    201,
  );
  const inputs = messages.map((one) => (typeof one === "string" ? { body: one, messageId: one } : one));
  if (inputs.length > 0) expectOk(await c.enqueue(queue, inputs), 201);
  return queue;
}

/** Leases messages for a named consumer, and returns their delivery ids. */
export async function takeAs(
  c: Client,
  consumer: string,
  queue: string,
  more: object = {},
): Promise<readonly string[]> {
  const request = { headers: { "cairn-consumer": consumer }, body: { maxMessages: 500, leaseSeconds: 600, ...more } };
  return idsOf(
    expectOk(await c.call<{ deliveries: Delivery[] }>("POST", `/queues/${queue}/deliveries`, request)).deliveries,
  );
}

/** The runs of all pages, oldest first. */
export async function runsOf(c: Client, queue: string, query: Readonly<Record<string, string>> = {}): Promise<Run[]> {
  const runs: Run[] = [];
  let cursor: string | undefined;
  do {
    const page = expectOk(await c.runs(queue, { limit: "500", ...query, ...(cursor && { cursor }) }));
    runs.push(...page.runs);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return runs.reverse();
}

/** Each run as its message, attempt, outcome and reason. They are sorted, because calls may end in the same millisecond. */
export const linesOf = async (c: Client, queue: string): Promise<string[]> =>
  (await runsOf(c, queue))
    .map(
      ({ messageId, attempt = "-", outcome, reason }) =>
        `${messageId} ${attempt} ${outcome}${reason ? `: ${reason}` : ""}`,
    )
    .sort();

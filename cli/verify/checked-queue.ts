import type { Accepted, Deliveries, Delivery, Enqueued, MessagePage } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import { oneLine } from "../../shared/diagnosis/words.ts";
import { Failure } from "../failure.ts";
import type { Calls } from "./calls.ts";

type HeaderValues = Readonly<Record<string, string>>;

/** Fails the step unless the two are the same as JSON. */
export function check(rule: string, found: unknown, expected: unknown): void {
  const [got, wanted] = [JSON.stringify(found ?? null), JSON.stringify(expected)];
  if (got !== wanted) throw new Failure([`${rule}: expected ${wanted}, got ${oneLine(got, 200)}`]);
}

/** Not only ASCII, which survives a wrong encoding. */
export const bodyOf = (id: string): string => `${id}: "ü" ✓`;

/** Has what a path, a query or a signature may spoil. */
export const KEY = "a/b +%é";

export const message = (id: string, fields: object = {}): object => ({ messageId: id, body: bodyOf(id), ...fields });

/** Calls on a queue that fail if their answer is wrong. Messages are named by their ids. */
export class CheckedQueue {
  readonly name: string;
  readonly #calls: Calls;

  constructor(calls: Calls, name: string) {
    this.#calls = calls;
    this.name = name;
  }

  async send(messages: readonly object[], headers?: HeaderValues): Promise<void> {
    const sent = await this.#calls.call<Enqueued>("POST", `/queues/${this.name}/messages`, { messages }, headers);
    check("a send must confirm each message", sent.messages.length, messages.length);
  }

  async acquire(fields: object = {}): Promise<readonly Delivery[]> {
    const body = { maxMessages: 10, ...fields };
    return (await this.#calls.call<Deliveries>("POST", `/queues/${this.name}/deliveries`, body)).deliveries;
  }

  /** Acquires all that is available, which must be `ids`. Returns the ids of the deliveries. */
  async receive(rule: string, ids: readonly string[], waitSeconds = 3): Promise<readonly string[]> {
    const all: Delivery[] = [];
    do {
      const deliveries = await this.acquire({ waitSeconds: ids.length === 0 ? 0 : waitSeconds });
      if (deliveries.length === 0) break;
      all.push(...deliveries);
    } while (all.length < ids.length);
    const found = all.map(({ messageId }) => messageId);
    check(rule, found, ids);
    for (const { messageId, body } of all) check("a body must arrive unchanged", body, bodyOf(messageId));
    return all.map(({ deliveryId = "" }) => deliveryId);
  }

  async accept(deliveryIds: readonly string[], headers?: HeaderValues): Promise<void> {
    const { outcomes } = await this.#calls.call<Accepted>("POST", "/deliveries/accept", { deliveryIds }, headers);
    for (const i of deliveryIds.keys()) check("an accept must succeed", outcomes[i]?.status, "accepted");
  }

  async settle(verb: string, status: string, deliveryIds: readonly string[], fields: object = {}): Promise<void> {
    const { outcomes } = await this.#calls.call<Accepted>("POST", `/deliveries/${verb}`, { deliveryIds, ...fields });
    for (const i of deliveryIds.keys()) check(`${verb} must succeed`, outcomes[i]?.status, status);
  }

  /** An acquire can't tell a message that is gone from one that is leased or held. */
  async find(rule: string, id: string, state: "available" | "held" | "gone"): Promise<void> {
    const { messages } = await this.#calls.call<MessagePage>(
      "GET",
      withQuery(`/queues/${this.name}/messages`, { messageId: id }),
    );
    check(rule, messages.length === 0 ? "gone" : messages.map((found) => found.state).join(), state);
  }
}

/** A seeded workload that leaves jobs and timers in each form that a record can have. Nothing in it ends within an hour. */
import { type Random, randomFrom } from "../../../simulation/scheduler/random.ts";
import type { Client } from "../../../support/http/client.ts";
import type { MessageInput } from "../../../support/http/shapes.ts";
import { newXid } from "../../../support/names.ts";
import { expectOk } from "../../../support/steps/moves.ts";
import { idsOf } from "../../../support/steps/outcomes.ts";
import { beginRound, takeAhead } from "../../../support/steps/packs.ts";
import { cancelKey } from "../../../support/steps/running.ts";

export const HOUR = 3_600;

const REASON = "Error: no ✉\n    at send (/app/mail.js:1:1)\ncaused by SMTP";

const BODIES: readonly MessageInput[] = [
  { body: '{"order":17,"f":"é😀\\u00e9","deadLetteredAtMs":1}', contentType: "application/json" },
  { body: "\uFEFF[1]", contentType: "Application/Problem+JSON; charset=utf-8" },
  { body: "" },
  { body: "text ".repeat(40), headers: { trace: "a", sampled: true } },
  { body: "AP8A", bodyEncoding: "base64" },
  { body: "aGk=", bodyEncoding: "base64" },
];

export type Step = () => Promise<unknown>;

export class Workload {
  readonly #client: Client;
  readonly #queue: string;
  readonly #random: Random;
  #names = 0;

  constructor(client: Client, queue: string, seed: number) {
    this.#client = client;
    this.#queue = queue;
    this.#random = randomFrom(seed);
  }

  async declare(): Promise<void> {
    await this.#client.declare("dead");
    const settings = { deadLetterQueue: "dead", maxDeliveries: 3, leaseSeconds: HOUR, priorities: 2 };
    expectOk(await this.#client.declare(this.#queue, settings), 201);
  }

  /** Runs each step once, in a random order, with new jobs before each. */
  async run(steps: readonly Step[], afterEach?: Step): Promise<void> {
    const left = [...steps];
    while (left.length > 0) {
      await this.#send(this.#messages(3));
      const [step] = left.splice(this.#below(left.length), 1);
      await step?.();
      await afterEach?.();
    }
  }

  commonSteps(): readonly Step[] {
    const c = this.#client;
    const queue = this.#queue;
    return [
      () => this.#send([...this.#messages(2, { delaySeconds: HOUR }), ...this.#messages(2, { ttlSeconds: HOUR })]),
      () => this.#send(this.#messages(1, { key: this.#name(), group: this.#name() })),
      () => this.#send(this.#messages(1, { key: this.#name(), messageId: this.#name(), priority: 9, tenant: "acme" })),
      () => this.#send([{ body: "x".repeat(20_000) }, ...this.#messages(2)]),
      async () => {
        const enqueue = [{ queue, messages: [{ body: "y".repeat(5_000) }] }];
        const xid = newXid();
        expectOk(await c.prepare(xid, { enqueue }));
        expectOk(await c.commit(xid));
      },
      async () => expectOk(await c.acquire(queue, { maxMessages: 15 })),
      () => this.#take(),
      async () => expectOk(await c.accept(await this.#take())),
      async () => expectOk(await c.release(await this.#take(), { reason: REASON })),
      async () => expectOk(await c.release(await this.#take(), { reason: REASON, delaySeconds: HOUR })),
      async () => expectOk(await c.reject(await this.#take(), REASON.repeat(15))),
      async () => {
        expectOk(await c.reject(await this.#take()));
        expectOk(await c.redrive("dead"));
        expectOk(await c.reject(await this.#take()));
      },
      () => this.#hold(),
      async () => expectOk(await c.commit(await this.#hold())),
      async () => expectOk(await c.rollback(await this.#hold(), { delaySeconds: HOUR, reason: REASON })),
      async () => expectOk(await c.rollback(await this.#hold(), { countDelivery: false })),
      async () => this.#take(await c.attached(this.#name(), HOUR)),
      async () => {
        const session = this.#name();
        await this.#take(await c.attached(session, HOUR));
        await c.attached(session, HOUR);
      },
      async () => {
        const key = this.#name();
        await this.#send(this.#messages(1, { key }));
        while (expectOk(await c.acquire(queue, { maxMessages: 100 })).deliveries.length > 0);
        expectOk(await cancelKey(c, queue, key));
      },
      async () => {
        await this.#schedule(`a/\x01😀${this.#name()}`, { cron: "0 3 29 2 *", timeZone: "Europe/Berlin" });
        const key = this.#name();
        await this.#schedule(key, { inSeconds: HOUR });
        const timers = [key, this.#name()].map((key) => ({ queue, key, inSeconds: 1, message: { body: "next" } }));
        expectOk(await c.prepare(newXid(), { timers }));
      },
    ];
  }

  stepsOfCohortsAndPrefetch(): readonly Step[] {
    const c = this.#client;
    // A queue with priorities has no rounds.
    const fillPlain = async (): Promise<string> => {
      expectOk(await c.enqueue("dead", this.#messages(3)), 201);
      return "dead";
    };
    return [
      async () => takeAhead(c, await fillPlain(), 2, HOUR),
      async () => {
        const { parts } = await beginRound(c, await fillPlain());
        for (const [i, xid] of parts.slice(0, 2).entries()) {
          expectOk(await c.rollback(xid, i === 0 ? { countDelivery: false } : { startedAfterMs: 5 }));
        }
      },
      async () => {
        const cohort = this.#name();
        await this.#send(this.#messages(2, { cohort }));
        await this.#schedule(cohort, { afterCohort: cohort, timeoutSeconds: 9 * HOUR });
      },
    ];
  }

  #below(end: number): number {
    return Math.floor(this.#random() * end);
  }

  #name(): string {
    return `${this.#queue}-${this.#names++}`;
  }

  #messages(count: number, more: Partial<MessageInput> = {}): readonly MessageInput[] {
    return Array.from({ length: count }, () => ({ body: "", ...BODIES[this.#below(BODIES.length)], ...more }));
  }

  async #send(messages: readonly MessageInput[]): Promise<void> {
    expectOk(await this.#client.enqueue(this.#queue, messages), 201);
  }

  async #take(client = this.#client): Promise<readonly string[]> {
    return idsOf(expectOk(await client.acquire(this.#queue, { maxMessages: 1 + this.#below(2) })).deliveries);
  }

  async #hold(): Promise<string> {
    const xid = newXid();
    expectOk(await this.#client.prepare(xid, { accept: await this.#take() }));
    return xid;
  }

  async #schedule(key: string, when: object): Promise<void> {
    const [message] = this.#messages(1, { key: this.#name() });
    const path = `/queues/${this.#queue}/timers/~?${new URLSearchParams({ key })}`;
    expectOk(await this.#client.call("PUT", path, { body: { message, ...when } }));
  }
}

/** One run of the model: the service under test, the reference broker, and the history of calls and responses. */
import { expect } from "vitest";
import { fnv1a } from "../../../shared/domain/name.ts";
import type { Client } from "../../support/http/client.ts";
import type { Answer } from "../../support/http/http.ts";
import type { BrowsedMessage } from "../../support/http/shapes.ts";
import type { InProcess } from "../../support/in-process.ts";
import { browseAll, expectOk } from "../../support/steps/moves.ts";
import { Backlog } from "./backlog.ts";
import { checkFinalJobs } from "./cohort-checks.ts";
import { Broker } from "./reference.ts";
import type { Branch, Delivery, Message, Queue, Ref, Refused } from "./values.ts";
import type { WorkCall } from "./work-commands.ts";

/** The time of all clocks. It only changes when a step advances it. */
export interface Clock {
  nowMs: number;
}

/** The session of a call: one with its current or previous epoch, one that is associated with the branch, or none. */
export type Who = { readonly session: number; readonly isOld: boolean } | "worker" | "nobody";

export interface Given {
  readonly deliveryId: string;
  readonly delivery: Delivery;
}

/** A request with an idempotency key, and its response. */
export interface Remembered {
  readonly by: string | undefined;
  readonly xid: string | undefined;
  readonly path: string;
  readonly body: object;
  readonly answer: unknown;
  readonly untilMs: number;
}

/** The queue names of a run, without its prefix. `a.dead` is the dead-letter queue of `a`. */
const QUEUES = ["a", "b", "c", "a.dead", "b.dead"] as const;
/** A predefined exchange. All runs share it, but each uses its own routing keys. */
const STANDARD = "amq.direct";

/** What the model needs of a process of the service. */
export type ServiceProcess = Pick<InProcess, "client" | "runWorker" | "runSchedule">;

export class World {
  readonly broker = new Broker();
  readonly backlog = new Backlog();
  readonly history: string[] = [];
  readonly given: Given[] = [];
  readonly remembered = new Map<string, Remembered>();
  /** By xid: the last call with the whole work of a branch. */
  readonly works = new Map<string, WorkCall>();
  readonly queues: readonly string[];
  readonly exchanges: readonly string[];
  readonly sessions: readonly string[];
  readonly xids: readonly string[];
  readonly prefix: string;
  readonly #processes: readonly ServiceProcess[];
  readonly #clock: Clock;
  /** Empty in a run without cohorts. */
  cohorts: readonly string[] = [];
  /** Set if the scheduled jobs also run during the calls of a step. It waits until all that they have written is visible. */
  awaitJobs: (() => Promise<void>) | undefined;
  #bodies = 0;

  constructor(processes: readonly ServiceProcess[], clock: Clock, run: number) {
    this.#processes = processes;
    this.#clock = clock;
    this.broker.nowMs = clock.nowMs;
    this.prefix = `r${run}.`;
    this.queues = QUEUES.map((name) => this.prefix + name);
    this.exchanges = [...["x", "y", "z"].map((name) => this.prefix + name), STANDARD];
    this.broker.exchanges.set(STANDARD, { type: "direct", alternate: null, bindings: [], unroutable: 0 });
    // A session's name determines its partition. Even sessions get partition 0, odd ones 1.
    this.sessions = [0, 1, 2].map((i) => nameIn(i % 2, `${this.prefix}s${i}`));
    this.xids = [0, 1, 2].map((i) => `1.${Buffer.from(`${run}`).toString("hex")}.0${i}`);
  }

  /** Advances the time of the service and of the reference broker. */
  advance(seconds: number): void {
    this.#clock.nowMs += seconds * 1000;
    this.broker.nowMs = this.#clock.nowMs;
    this.broker.settle();
  }

  /** A client of one of the two processes that share the table. */
  client(at: number, by?: Ref, xid?: string): Client {
    const process = this.#processes[at % this.#processes.length];
    if (process === undefined) throw new Error("there is no process");
    const context = by === undefined ? {} : { session: by.name, epoch: by.epoch };
    return process.client.with({ ...context, ...(xid !== undefined && { xid }) });
  }

  ref(who: Who, xid?: string): Ref | undefined {
    if (who === "nobody") return undefined;
    if (who === "worker") {
      const branch = xid === undefined ? undefined : this.broker.branches.get(xid);
      const worker = branch?.associations.find((a) => !a.isSuspended) ?? branch?.associations[0];
      return worker ? { name: worker.name, epoch: worker.epoch } : this.ref({ session: 0, isOld: false });
    }
    const name = this.sessions[who.session] ?? "";
    const epoch = this.broker.sessions.get(name)?.epoch ?? 1;
    return { name, epoch: who.isOld && epoch > 1 ? epoch - 1 : epoch };
  }

  /** A message with a unique body. */
  message(by: Ref | undefined, queue: Queue | undefined, more: Partial<Message> & { size?: number }): Message {
    const { size = 0, ...rest } = more;
    const isSplit = queue?.settings.partitions === 2;
    const ofSession = by === undefined ? -1 : this.sessions.indexOf(by.name) % 2;
    const partition = rest.group === undefined ? ofSession : fnv1a(rest.group) % 2;
    return {
      body: `m${++this.#bodies}`.padEnd(size, "."),
      ttlMs: Number.POSITIVE_INFINITY,
      delayMs: 0,
      deduplicationId: undefined,
      partition: isSplit ? partition : 0,
      state: "new",
      deliveries: 0,
      visibleAtMs: 0,
      putAtMs: 0,
      expiresAtMs: Number.POSITIVE_INFINITY,
      dropAtMs: Number.POSITIVE_INFINITY,
      ...rest,
    };
  }

  /** Three messages in a row have the same cohort, or none. So some calls mix them, and some records have several members. */
  cohortOf(body: string): { readonly cohort?: string } {
    const cohort = this.cohorts[Math.floor(Number.parseInt(body.slice(1), 10) / 3) % 3];
    return cohort === undefined ? {} : { cohort };
  }

  isStandard(exchange: string): boolean {
    return exchange === STANDARD;
  }

  /** Adds the run's prefix to a routing or binding key if all runs share the exchange. */
  keyOn(exchange: string, key: string): string {
    return this.isStandard(exchange) ? `${this.prefix}${key}` : key;
  }

  queue(name: string): Queue | undefined {
    return this.broker.queues.get(name);
  }

  /** The branch, if this session may work in it now. */
  activeBranch(xid: string | undefined, by: Ref | undefined): Branch | undefined {
    const branch = xid === undefined ? undefined : this.broker.branches.get(xid);
    const mine = branch?.associations.find((a) => a.name === by?.name && a.epoch === by.epoch);
    return branch?.state === "open" && mine !== undefined && !mine.isSuspended ? branch : undefined;
  }

  /** Adds a call and its response to the history, without the run's prefix. */
  note(text: string, answer?: Answer<unknown>): void {
    const result =
      answer === undefined ? "" : ` → ${answer.problem?.code ?? JSON.stringify(answer.body) ?? answer.status}`;
    const short = result.length > 300 ? `${result.slice(0, 300)}…` : result;
    this.history.push(`${text}${short}`.replaceAll(this.prefix, ""));
  }

  /** Checks that the response is this refusal, or a success if `expected` is undefined. Returns whether it is a refusal. */
  isRefused(answer: Answer<unknown> | undefined, expected: Refused): boolean {
    if (answer !== undefined) expect(answer.problem?.code, answer.problem?.detail).toBe(expected);
    return expected !== undefined;
  }

  async runWorker(): Promise<void> {
    await this.#processes[0]?.runWorker();
  }

  async schedule(): Promise<void> {
    await this.#processes[0]?.runSchedule();
    this.forgetTimeouts();
    await checkFinalJobs(this);
  }

  /** Recovery deletes branches that timed out more than a day ago. */
  forgetTimeouts(xids: Iterable<string> = this.broker.branches.keys()): void {
    for (const xid of [...xids]) {
      const b = this.broker.branches.get(xid);
      const isOld = b?.state === "timed-out" && b.deadlineMs + 86_400_000 <= this.broker.nowMs;
      if (isOld && b.associations.length === 0) this.broker.complete(xid, "onePhase");
    }
  }

  /**
   * To be called before a step uses a dead-letter queue. Runs the scheduled job, which moves expired messages there, and
   * checks that they have arrived: in order for each original queue and reason, as many as fit.
   */
  async syncDeadLetters(target: string): Promise<void> {
    const due = this.broker.due.filter((one) => one.target === target);
    if (due.length === 0) return;
    await this.schedule();
    const queue = this.queue(target);
    const browsed = queue === undefined ? [] : await browseAll(this.client(0), target);
    const known = new Set(queue?.messages.map(({ id }) => id));
    const deadLetters = browsed.filter(({ messageId }) => !known.has(messageId));
    this.history.push(
      `  deadLetters on ${target}: ${deadLetters.map(({ body }) => shortBody(body)).join(" ")}`.replaceAll(
        this.prefix,
        "",
      ),
    );
    const expected = due.flatMap(({ messages }) => messages);
    const most = queue?.settings.maxMessages ?? Number.POSITIVE_INFINITY;
    const free = queue === undefined ? 0 : most - this.broker.using(queue).length;
    expect(deadLetters.length, `deadLetters on ${target} of ${expected.length} due, ${free} fit`).toBe(
      Math.min(expected.length, free),
    );
    // A call and a job that find expired messages at the same time move them in any order.
    for (const { messages } of this.awaitJobs === undefined ? due : []) {
      // The order between partitions, and between groups, is undefined.
      for (const some of Map.groupBy(messages, ({ partition, group }) => `${partition} ${group}`).values()) {
        this.#expectInOrder(some, deadLetters);
      }
    }
    this.broker.arrive(
      target,
      deadLetters.map((deadLetter) => this.#arrived(deadLetter, expected, due)),
    );
  }

  /**
   * Checks that the stuck messages wait for a retry, and removes them as an operator would. The model can't follow them further,
   * because it does not know when the service has found them.
   */
  async removeStuck(): Promise<void> {
    for (const queue of this.broker.queues.values()) {
      const stuck = queue.messages.filter((m) => m.isStuck);
      if (stuck.length === 0) continue;
      await this.schedule();
      const sequences = stuck.map(({ sequence }) => String(sequence));
      const { stats } = expectOk(await this.client(0).getQueue(queue.name));
      expect(stats.stuck?.messages, `stuck messages of ${queue.name}`).toBe(String(stuck.length));
      const answer = await this.client(0).purge(queue.name, sequences, "retrying");
      this.note(`purge the stuck messages of ${queue.name}`, answer);
      expect(expectOk(answer).purged).toBe(stuck.length);
      this.broker.leave(queue, stuck, "purged");
    }
  }

  #expectInOrder(messages: readonly Message[], deadLetters: readonly BrowsedMessage[]): void {
    const places = messages.map(({ id }) => deadLetters.findIndex(({ messageId }) => messageId === id));
    const arrived = places.filter((place) => place >= 0);
    expect(arrived, "dead letters of one queue keep their order").toEqual(arrived.toSorted((a, b) => a - b));
    expect(places.slice(0, arrived.length), "a full queue takes the oldest").toEqual(arrived);
  }

  #arrived(found: BrowsedMessage, expected: readonly Message[], due: Broker["due"]): Message {
    const m = expected.find(({ id }) => id === found.messageId);
    const group = due.find(({ messages }) => m !== undefined && messages.includes(m));
    const { deadLetter } = found as { deadLetter?: { queue: string; reason: string; deliveryCount: number } };
    expect({ body: found.body, queue: deadLetter?.queue }, "dead letter").toEqual({
      body: m?.body,
      queue: group?.from.name,
    });
    const isLate = m !== undefined && m.expiresAtMs <= this.broker.nowMs;
    expect([group?.reason, ...(isLate ? ["expired"] : [])], "reason").toContain(deadLetter?.reason);
    expect(deadLetter?.deliveryCount).toBe(m?.deliveries);
    return this.message(undefined, undefined, {
      body: found.body,
      cohort: m?.cohort,
      origin: deadLetter?.queue ?? "",
      ...(m?.group !== undefined && { group: m.group }),
      id: found.messageId,
      sequence: BigInt(found.sequence),
    });
  }

  /** Learns a message's id and position from a response, or checks them if they are known. */
  learn(m: Message, result: { messageId: string; sequence?: string }, queue: Queue): void {
    if (m.id === undefined) m.id = result.messageId;
    expect(result.messageId).toBe(m.id);
    if (result.sequence === undefined) return;
    const sequence = BigInt(result.sequence);
    const partition = Number(sequence % BigInt(queue.settings.partitions ?? 1));
    if (m.partition === -1) m.partition = partition;
    expect(partition, `partition of ${m.body}`).toBe(m.partition);
    if (m.sequence === undefined) m.sequence = sequence;
    expect(sequence, `sequence of ${m.body}`).toBe(m.sequence);
    const known = queue.messages
      .filter((other) => other.partition === partition)
      .flatMap((other) => other.sequence ?? []);
    expect(known, `sequences on ${queue.name} rise`).toEqual(known.toSorted((a, b) => (a < b ? -1 : 1)));
  }
}

const nameIn = (partition: number, name: string): string =>
  fnv1a(name) % 2 === partition ? name : nameIn(partition, `${name}'`.replace("'", "x"));

export const shortBody = (body: string): string => body.replace(/\.+$/, "…");

export const callerText = (by: Ref | undefined, xid: string | undefined): string =>
  `${by === undefined ? "" : ` by ${by.name}@${by.epoch}`}${xid === undefined ? "" : ` in ${xid.slice(-1)}`}`;

/** The API's contract as a broker in memory. It applies expiries immediately, and learns random values from responses. */
import { Cohorts } from "./cohorts.ts";
import { matches } from "./routing.ts";
import { columns, ILLEGAL, OK, ROLLED_BACK, refused, TIMED_OUT, table } from "./state-table.ts";
import type * as v from "./values.ts";
import type { Branch, Delivery, Message, Queue, Ref, Refused, Verb, Verdict } from "./values.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;
const isSame = (a: Ref, b: Ref): boolean => a.name === b.name && a.epoch === b.epoch;
const bytes = (messages: readonly Message[]): number => messages.reduce((sum, m) => sum + m.body.length, 0);
const orEver = (limit: number | null): number => limit ?? Number.POSITIVE_INFINITY;
const isRepeatable: readonly Verb[] = ["commit", "onePhase", "rollback"];
const withoutDeadLetter: readonly v.End[] = ["accepted", "purged", "evicted", "moved", "retention"];
const byQueue = (adds: Branch["adds"]) =>
  new Map([...Map.groupBy(adds, ({ queue }) => queue)].map(([queue, of]) => [queue, of.map(({ message }) => message)]));
/** The default delay after a failure, without its jitter. */
export const pauseAfter = ({ deliveries }: Message): number =>
  deliveries < 2 ? 0 : Math.min(2 ** (deliveries - 1), 3_600) * 1000;

export class Broker {
  readonly queues = new Map<string, Queue>();
  readonly deleted: Queue[] = [];
  readonly sessions = new Map<string, v.Session>();
  readonly detached = new Set<string>();
  /** Epochs with a stored accept, release or reject: their leases stay valid until the worker has run it. */
  readonly settling = new Set<string>();
  readonly branches = new Map<string, Branch>();
  readonly outcomes = new Map<string, v.Outcome>();
  readonly exchanges = new Map<string, v.Exchange>();
  readonly cohorts = new Cohorts();
  due: v.Due[] = [];
  nowMs = 0;

  /** Applies all timeouts and ended sessions: to branches, then to leases, then to messages. */
  settle(): void {
    for (const branch of this.branches.values()) this.#meet(branch);
    for (const queue of [...this.queues.values(), ...this.deleted]) {
      for (const m of queue.messages) {
        const { by, expiresAtMs = 0 } = m.lease ?? {};
        const hasExpired =
          by !== undefined && this.fence(by) !== undefined && !this.settling.has(`${by.name}@${by.epoch}`);
        if (m.state === "leased" && (expiresAtMs <= this.nowMs || hasExpired)) this.free(m, 0, true);
      }
      const end = (isOver: (m: Message) => boolean, reason: v.End) => {
        const expired = queue.messages.filter((m) => m.state === "available" && isOver(m));
        for (const m of expired) m.hasExpired = true;
        this.leave(queue, expired, reason);
      };
      end((m) => m.dropAtMs <= this.nowMs, "retention");
      end((m) => m.expiresAtMs <= this.nowMs, "expired");
      const isExhausted = (m: Message) => !m.isStuck && m.deliveries >= orEver(queue.settings.maxDeliveries || null);
      if (this.keepsFailed(queue)) this.keep(queue.messages.filter((m) => m.state === "available" && isExhausted(m)));
      else end(isExhausted, "max-deliveries");
      const rest = queue.messages.filter((m) => m.state !== "held");
      if (queue.deletedAtMs !== undefined) this.leave(queue, rest, "queue-deleted");
    }
  }

  #meet(b: Branch): void {
    if (b.state === "prepared" || b.state.startsWith("heur")) return;
    const left = b.associations.filter((a) => this.sessionFate(a) === "alive");
    const isLost = left.length < b.associations.length || b.workers.some((w) => this.sessionFate(w) === "dead");
    b.associations = left;
    if (b.deadlineMs <= this.nowMs) this.#abort(b, "timed-out");
    else if (b.state === "open" && isLost) this.#abort(b, "rollback-only");
  }

  /** Discards the branch's operations. The messages that it held return to their positions. */
  #abort(b: Branch, state: Branch["state"], hasFailed = false): void {
    b.state = state;
    for (const { message } of b.removes.splice(0)) this.free(message, hasFailed ? pauseAfter(message) : 0);
    b.adds.length = 0;
  }

  fail(b: Branch): void {
    this.#abort(b, "rollback-only", true);
    this.settle();
  }

  free(m: Message, delayMs = 0, hasLeaseRunOut = false): void {
    const visibleAtMs = this.nowMs + delayMs;
    Object.assign(m, { state: "available", lease: undefined, holder: undefined, visibleAtMs, hasLeaseRunOut });
    m.hasPaused = delayMs > 0;
  }

  /** No dead-letter queue takes the failed messages of this queue. */
  keepsFailed({ settings: { deadLetterQueue }, deletedAtMs }: Queue): boolean {
    return deletedAtMs === undefined && (deadLetterQueue === null || !this.queues.has(deadLetterQueue));
  }

  /** Lets failed messages wait for their hourly retry. */
  keep(messages: readonly Message[]): void {
    for (const m of messages) {
      this.free(m, HOUR_MS);
      m.isStuck = true;
    }
  }

  /** Removes messages from their queue. */
  leave(from: Queue, messages: readonly Message[], reason: v.End): void {
    if (messages.length === 0) return;
    from.messages = from.messages.filter((m) => !messages.includes(m));
    for (const m of messages) m.state = "gone";
    for (const m of messages) this.cohorts.leave(m, reason);
    const target = from.settings.deadLetterQueue;
    if (!withoutDeadLetter.includes(reason) && target !== null) this.due.push({ target, from, messages, reason });
    else from.settled.push(...messages);
  }

  /** Adds the dead letters that were found on their queue. The others that were expected there have been dropped. */
  arrive(target: string, deadLetters: readonly Message[]): void {
    for (const { from, messages } of this.due.filter((due) => due.target === target)) {
      for (const m of messages) (deadLetters.some(({ id }) => id === m.id) ? from.dead : from.settled).push(m);
    }
    this.due = this.due.filter((due) => due.target !== target);
    for (const deadLetter of deadLetters) this.#put(this.queues.get(target), deadLetter);
  }

  #put(queue: Queue | undefined, m: Message): void {
    if (queue === undefined) return;
    const visibleAtMs = this.nowMs + m.delayMs;
    const expiresAtMs = visibleAtMs + Math.min(m.ttlMs, orEver(queue.settings.messageTtlSeconds) * 1000);
    const dropAtMs = this.nowMs + orEver(queue.settings.retentionSeconds) * 1000;
    const times = { hasPaused: m.delayMs > 0, putAtMs: this.nowMs, visibleAtMs, expiresAtMs, dropAtMs };
    queue.messages.push(Object.assign(m, { state: "available", ...times }));
    queue.enqueued += 1;
    this.cohorts.enter(m);
    if (m.deduplicationId !== undefined)
      queue.deduplicationIds.set(m.deduplicationId, { message: m, untilMs: this.nowMs + DAY_MS });
  }

  sessionFate({ name, epoch }: Ref): "alive" | "detached" | "dead" {
    if (this.detached.has(`${name}@${epoch}`)) return "detached";
    const session = this.sessions.get(name);
    return session?.epoch === epoch && !session.isClosed && session.expiresAtMs > this.nowMs ? "alive" : "dead";
  }

  fence(by: Ref | undefined): Refused {
    if (by === undefined || this.sessionFate(by) === "alive") return undefined;
    return this.sessions.has(by.name) ? "session-fenced" : "not-found";
  }

  /** The same for a call that keeps its session alive. */
  admit(by: Ref | undefined): Refused {
    const refusal = this.fence(by);
    const session = by && refusal === undefined ? this.sessions.get(by.name) : undefined;
    if (session && session.expiresAtMs - this.nowMs <= session.timeoutSeconds * 500) {
      session.expiresAtMs = this.nowMs + session.timeoutSeconds * 1000;
    }
    return refusal;
  }

  available(queue: Queue): readonly Message[] {
    return queue.messages.filter((m) => m.state === "available" && m.visibleAtMs <= this.nowMs);
  }

  delayed(queue: Queue, isRetrying = false): readonly Message[] {
    const delayed = queue.messages.filter((m) => m.state === "available" && m.visibleAtMs > this.nowMs);
    return delayed.filter((m) => !isRetrying || m.deliveries > 0);
  }

  /** The messages that an acquire may return: of a group only the oldest one. Dead letters wait for no other message. */
  deliverable(queue: Queue): readonly Message[] {
    const groups = new Set<string>();
    const waiting = queue.messages.filter(({ group, origin }) => {
      if (group === undefined || origin !== undefined) return false;
      const mustWait = groups.has(group);
      groups.add(group);
      return mustWait;
    });
    return this.available(queue).filter((m) => !waiting.includes(m));
  }

  /** The messages on the queue, and those that prepared branches will add. */
  using(queue: Queue): readonly Message[] {
    const reserved = [...this.branches.values()].flatMap(({ state, adds }) => (state === "prepared" ? adds : []));
    return [...queue.messages, ...reserved.flatMap((add) => (add.queue === queue ? [add.message] : []))];
  }

  /** The messages that a drop-oldest queue must drop so that these fit. Undefined if they cannot fit. */
  #evictionFor(queue: Queue, entering: readonly Message[]): readonly Message[] | undefined {
    const { maxMessages, maxBytes, overflow } = queue.settings;
    const all = [...this.using(queue), ...entering];
    const dropped: Message[] = [];
    const fits = () =>
      all.length - dropped.length <= orEver(maxMessages) && bytes(all) - bytes(dropped) <= orEver(maxBytes);
    for (const m of overflow === "ring" ? this.available(queue) : []) if (!fits()) dropped.push(m);
    return fits() ? dropped : undefined;
  }

  /** The message that this one duplicates: from the last day, or among the given ones. */
  originalOf(queue: Queue, { deduplicationId: id }: Message, among: readonly Message[] = []): Message | undefined {
    const { message, untilMs = 0 } = queue.deduplicationIds.get(id ?? "") ?? {};
    return untilMs > this.nowMs ? message : among.find((m) => id !== undefined && m.deduplicationId === id);
  }

  /** Drops old messages so that all new ones fit. Returns false, and changes nothing, if a queue lacks capacity. */
  #evict(entering: Iterable<readonly [Queue, readonly Message[]]>): boolean {
    const evictions = [...entering].map(([queue, messages]) => [queue, this.#evictionFor(queue, messages)] as const);
    if (evictions.some(([, dropped]) => dropped === undefined)) return false;
    for (const [queue, dropped = []] of evictions) this.leave(queue, dropped, "evicted");
    return true;
  }

  /** Adds messages to queues or to the branch. Maps each to itself, or to the message that it duplicates. */
  enqueue(targets: ReadonlyMap<Queue, readonly Message[]>, branch?: Branch): ReadonlyMap<Message, Message> | undefined {
    const originals = new Map<Message, Message>();
    const wanted = [...targets].map(([queue, messages]) => {
      for (const m of messages) originals.set(m, this.originalOf(queue, m, messages) ?? m);
      return [queue, messages.filter((m) => originals.get(m) === m)] as const;
    });
    if (branch === undefined && !this.#evict(wanted)) return undefined;
    for (const [queue, messages] of wanted) {
      if (branch === undefined) for (const m of messages) this.#put(queue, m);
      else branch.adds.push(...messages.map((message) => ({ queue, message })));
    }
    return originals;
  }

  /** The queues of a message, without duplicates. If the exchange has no matching binding, its alternate decides. */
  route(name: string | null, key: string, headers: v.Headers): readonly Queue[] {
    const { type = "direct", alternate = null, bindings = [] } = this.exchanges.get(name ?? "") ?? {};
    const found = bindings.filter((b) => b.queue.deletedAtMs === undefined && matches(type, b, key, headers));
    if (found.length === 0 && alternate !== null) return this.route(alternate, key, headers);
    return [...new Set(found.map(({ queue }) => queue))];
  }

  /** Moves dead letters to their original queues, or to one queue, oldest first. A full queue gets no more of them. */
  redrive(from: Queue, to: Queue | undefined, copyOf: (m: Message, target: Queue) => Message): readonly v.Placed[] {
    const [full, moved] = [new Set<Queue>(), [] as v.Placed[]];
    const available = this.available(from);
    const blocked = available.filter((m) => {
      const group = from.messages.filter((one) => one.group === m.group && one.origin === undefined);
      const blocks = (one: Message, i: number) =>
        !available.includes(one) && (i < group.indexOf(m) || one.deliveries > 0);
      return m.group !== undefined && m.origin === undefined && group.some(blocks);
    });
    for (const m of available) {
      const queue = to ?? this.queues.get(m.origin ?? "");
      if (queue === undefined || full.has(queue) || blocked.includes(m)) continue;
      const message = copyOf(m, queue);
      if (this.#evictionFor(queue, [message])?.length !== 0) full.add(queue);
      else {
        this.leave(from, [m], "moved");
        this.#put(queue, message);
        moved.push({ queue, message });
      }
    }
    return moved;
  }

  /** The allowed outcomes of settling a delivery. An expired message has two, because it may not have been removed yet. */
  allowedOutcomes({ message: m, queue, lease }: Delivery, branch: Branch | undefined): readonly string[] {
    if (m.state === "gone") return ["not-found", ...(m.hasExpired ? ["lease-lost"] : [])];
    const isGone = queue.deletedAtMs !== undefined;
    if (m.state === "held") return [m.holder === branch ? "ok" : "locked", ...(isGone ? ["not-found"] : [])];
    return m.state === "leased" && m.lease === lease ? ["ok"] : ["lease-lost"];
  }

  start(xid: string, by: Ref, how: { join: boolean; resume: boolean; timeoutSeconds: number }): Verdict {
    const b = this.branches.get(xid);
    const mine = b?.associations.find((a) => isSame(a, by));
    if (how.join && how.resume) return "command-invalid";
    if (b !== undefined && !how.join && !how.resume) return "not-allowed";
    if (b === undefined) {
      if (how.join || how.resume) return "not-found";
      const [timeoutSeconds, workers] = [how.timeoutSeconds || 60, [by]];
      const deadlineMs = this.nowMs + timeoutSeconds * 1000;
      const branch = { startedBy: by.name, workers, adds: [], removes: [], timeoutSeconds, deadlineMs };
      this.branches.set(xid, { ...branch, state: "open", associations: [{ ...by, isSuspended: false }] });
      return OK;
    }
    if (how.resume && !mine?.isSuspended) return mine !== undefined && b.state === "open" ? OK : "command-invalid";
    if (b.state === "timed-out") return refused(TIMED_OUT);
    if (how.join && mine !== undefined) return ILLEGAL;
    if (b.state !== "open") return b.state === "rollback-only" ? refused(ROLLED_BACK) : ILLEGAL;
    if (mine !== undefined) mine.isSuspended = false;
    else b.associations.push({ ...by, isSuspended: false });
    b.workers.push(by);
    return OK;
  }

  end(xid: string, by: Ref, how: { suspend: boolean; fail: boolean }): Verdict {
    const b = this.branches.get(xid);
    const mine = b?.associations.find((a) => isSame(a, by));
    if (how.suspend && how.fail) return "command-invalid";
    if (b === undefined || mine === undefined) return ILLEGAL;
    if (how.suspend && b.state === "open") {
      if (mine.isSuspended) return ILLEGAL;
      mine.isSuspended = true;
      return OK;
    }
    b.associations = b.associations.filter((a) => a !== mine);
    if (b.state === "timed-out") return TIMED_OUT;
    if (b.state === "open" && how.fail) this.fail(b);
    this.settle();
    return b.state === "open" ? OK : ROLLED_BACK;
  }

  /** Prepares, ends or decides a branch, and returns the expected response. */
  complete(xid: string, verb: Verb): Verdict {
    const b = this.branches.get(xid);
    const outcome = verb === "rollback" || verb === "decideRollback" ? "rolled-back" : "committed";
    if (b === undefined) {
      const past = isRepeatable.includes(verb) ? this.outcomes.get(xid) : undefined;
      if (!past?.isRepeatable || past.untilMs <= this.nowMs) return "not-found";
      if (past.state === outcome) return OK;
      return past.state === "committed" ? "other-outcome" : refused(ROLLED_BACK);
    }
    if (b.state.startsWith("heur")) {
      if (verb === "forget") return this.#endBranch(xid, b.state.replace("heuristically-", ""), false, OK);
      if (!isRepeatable.includes(verb)) return ILLEGAL;
      const xa = b.state === "heuristically-committed" ? "XA_HEURCOM" : "XA_HEURRB";
      return b.state === `heuristically-${outcome}` ? xa : refused(xa);
    }
    const isAssociated = b.state !== "timed-out" && b.associations.length > 0;
    const verdict = table[verb][columns.indexOf(isAssociated ? "associated" : b.state)] ?? ILLEGAL;
    if (verdict.endsWith(TIMED_OUT) || (verdict.endsWith(ROLLED_BACK) && verb !== "prepare")) {
      return this.#endBranch(xid, "rolled-back", false, verdict);
    }
    if (verdict !== OK || (verb === "prepare" && b.state === "prepared")) return verdict;
    if (
      (verb === "prepare" || verb === "onePhase") &&
      !this.#evict(byQueue(b.adds.filter(({ queue }) => queue.deletedAtMs === undefined)))
    ) {
      this.fail(b);
      const verdict = refused(ROLLED_BACK);
      return verb === "prepare" ? verdict : this.#endBranch(xid, "rolled-back", false, verdict);
    }
    if (verb === "prepare") b.state = "prepared";
    else if (verb.startsWith("decide")) b.state = `heuristically-${outcome}`;
    else this.#endBranch(xid, outcome, true, OK);
    if (verb !== "prepare") this.#apply(b, outcome);
    return OK;
  }

  /** True if there is a branch with this xid, or one has ended within the last day. */
  isKnown(xid: string): boolean {
    return this.branches.has(xid) || (this.outcomes.get(xid)?.untilMs ?? 0) > this.nowMs;
  }

  /** A call with the whole work of a branch. It succeeds or fails as a whole. */
  bringWork(xid: string, verb: "prepare" | "onePhase", work: v.WholeWork, session = ""): Verdict {
    if (this.isKnown(xid)) {
      const { state, work: text } = this.branches.get(xid) ?? this.outcomes.get(xid) ?? {};
      if (text !== work.text) return "not-allowed";
      if (verb === "onePhase" && this.branches.has(xid)) return this.complete(xid, "commit");
      if (state === "heuristically-rolled-back") return refused("XA_HEURRB");
      return state === "rolled-back" ? refused(ROLLED_BACK) : OK;
    }
    const { queue, text, deliveries } = work;
    if (queue === undefined && work.adds.length > 0) return "not-found";
    if (deliveries.some((delivery) => !this.allowedOutcomes(delivery, undefined).includes("ok")))
      return "delivery-lost";
    const adds = queue === undefined ? [] : work.adds.map((message) => ({ queue, message }));
    if (!this.#evict(byQueue(adds))) return "resource-limit-exceeded";
    const removes = [...new Map(deliveries.map(({ queue, message }) => [message, { queue, message }])).values()];
    const times = { timeoutSeconds: 60, deadlineMs: this.nowMs + 60_000 };
    const b: Branch = {
      state: "open",
      startedBy: session,
      work: text,
      workers: [],
      associations: [],
      adds,
      removes,
      ...times,
    };
    for (const { message } of removes) Object.assign(message, { state: "held", holder: b });
    this.branches.set(xid, b);
    return this.complete(xid, verb);
  }

  #endBranch(xid: string, state: string, isRepeatable: boolean, answer: Verdict): Verdict {
    const work = this.branches.get(xid)?.work;
    this.branches.delete(xid);
    this.outcomes.set(xid, { state, isRepeatable, untilMs: this.nowMs + DAY_MS, work });
    return answer;
  }

  #apply(b: Branch, outcome: string): void {
    if (outcome === "rolled-back") this.#abort(b, b.state, !b.state.startsWith("heur"));
    for (const { queue, message } of b.removes.splice(0)) this.leave(queue, [message], "accepted");
    for (const [queue, messages] of byQueue(b.adds.splice(0))) {
      if (queue.deletedAtMs !== undefined) {
        for (const m of messages) this.cohorts.enter(m);
        this.leave(queue, messages, "queue-deleted");
      } else for (const m of messages) this.originalOf(queue, m) ? queue.repeats.push(m) : this.#put(queue, m);
    }
    this.settle();
  }
}

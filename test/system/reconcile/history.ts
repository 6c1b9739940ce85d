/**
 * One random history of the search: what an application and its operator do with four queues and an exchange of their own. Each job has
 * a name as its body, and duplicates share theirs. The history notes what it has done to each job after the backup, because that decides
 * which of the manual's limits apply to it.
 */
import { type Leased, Leases } from "../../../client/src/consuming/leases.ts";
import { read } from "../../../client/src/consuming/reading.ts";
import type { Message, SendOptions } from "../../../client/src/index.ts";
import { handledMessages } from "../../../client/src/message.ts";
import { type Random, randomFrom } from "../../simulation/scheduler/random.ts";
import type { Application, Site } from "./site.ts";

export const HOUR = 3_600;

/** The cases in which a repair has gone wrong, or could. A search must reach each. */
export const SITUATIONS = [
  "a job of the backup is handled",
  "a lost job is handled",
  "a job is finished without a transaction",
  "a job that is leased in the backup is settled",
  "a transaction is in doubt in the backup",
  "a dead letter of the backup is handled",
  "a dead letter's dead letter is handled",
  "a job is handled after a redrive to another queue",
  "a job with a reused id is handled",
  "a job with another's headers is handled",
  "a copy of a lost publish is handled",
  "a binding that the backup lacks routes a publish",
  "a timer's job is handled",
  "a cron timer's job is handled",
  "the final job of a cohort of the backup is handled",
  "the final job of a lost cohort is handled",
  "a job of the backup gets a duplicate",
  "a lost job gets a duplicate",
  "duplicates are sent at once",
  "a failed or removed job gets a successor with its key",
  "a transaction replaces or cancels a timer of the backup",
] as const;

export type Situation = (typeof SITUATIONS)[number];

/** What has happened to a job. Its copies, and the jobs of a cron timer, share this. */
export interface Fate {
  readonly kind: "job" | "publish" | "timer" | "cron" | "final";
  readonly isInBackup: boolean;
  readonly options: SendOptions & { readonly timeoutSeconds?: number };
  /** The name of its cohort's final job. */
  readonly cohort?: string | undefined;
  /** It was sent after the backup, and outside a transaction. */
  isUnlogged?: boolean;
  /** After the backup, its timer was replaced or cancelled outside a transaction. */
  isTimerGone?: boolean;
  wasRedirected?: boolean;
}

type Tx = Parameters<Parameters<Application["db"]["transaction"]>[0]>[0];
type Role = "main" | "other" | "dead" | "deader";

interface Taken {
  readonly leases: Leases;
  readonly leased: Leased;
  readonly job: Message;
  readonly role: Role;
  readonly name: string;
}

const ROLES: readonly Role[] = ["main", "other", "dead", "deader"];
/** Two of them look like ids that Cairn makes. */
const REUSED_IDS = ["7", "subscription-42", "abcdefghijkl-0"];

/** The jobs of a cron timer differ by their time. */
export const nameOf = ({ body, headers }: Partial<Pick<Message, "body" | "headers">>): string =>
  String(body).startsWith("cron") ? `${body}@${headers?.["cairn-scheduled-at"]}` : String(body);

export class History {
  readonly seed: number;
  /** All its queues begin with this. */
  readonly prefix: string;
  /** What it has done, for the report of a failure. */
  readonly steps: string[] = [];
  readonly reached = new Set<Situation>();
  /** These three have a name once for each copy. Only `handled` includes the time before the backup. */
  readonly handled: string[] = [];
  readonly removed: string[] = [];
  readonly moved: string[] = [];
  /** A binding that the backup lacks has routed a publish. */
  needsBinding = false;
  readonly #fates = new Map<string, Fate>();
  readonly #site: Site;
  readonly #db: Application["db"];
  readonly #random: Random;
  /** By key, the names of the timers that it has had. */
  readonly #timers = new Map<string, string[]>();
  /** Each history prefers other moves, so that some have many of one kind. */
  readonly #moves: readonly (() => Promise<unknown>)[];
  #isAfterBackup: boolean;
  #binding: "none" | "old" | "new";
  #leased: Taken | undefined;

  constructor(site: Site, { db }: Application, seed: number, hasBackup: boolean) {
    this.#isAfterBackup = !hasBackup;
    this.seed = seed;
    this.prefix = `seed-${seed}-`;
    this.#site = site;
    this.#db = db;
    this.#random = randomFrom(seed);
    this.#binding = this.#chance(0.7) ? "old" : "none";
    const usual = [() => this.#send(), () => this.#work(), () => this.#work(), () => this.#work()];
    const special = [
      () => this.#send({ key: this.#pick(["k", "k", "l"]) }),
      () => this.#send({ messageId: this.#pick(REUSED_IDS) }),
      () => this.#sendDuplicates(),
      () => this.#publish(),
      () => this.#changeTimer(),
      () => this.#beginCohort(),
      () => this.#fail(),
      () => this.#redrive(),
      () => this.#remove(),
    ];
    this.#moves = [...usual, ...special.flatMap((move) => Array(this.#pick([0, 0, 1, 2])).fill(move))];
  }

  get queues(): readonly string[] {
    return ROLES.map((role) => this.prefix + role);
  }

  fateOf(name: string): Fate {
    return this.#fates.get(name.replace(/@.*/, "")) as Fate;
  }

  /** As the application does at each start. */
  async declare(): Promise<void> {
    await this.#queue("deader").declare({ deadLetterQueue: null });
    await this.#queue("dead").declare({ deadLetterQueue: this.#queue("deader") });
    for (const role of ["main", "other"] as const)
      await this.#queue(role).declare({ deadLetterQueue: this.#queue("dead") });
    await this.#exchange.create({ type: "fanout" });
    await this.#exchange.bind(this.#queue("main").name);
    if (this.#binding !== "none") await this.#exchange.bind(this.#queue("other").name);
  }

  /** The moves of one hour. */
  async play(): Promise<void> {
    if (this.#leased !== undefined) {
      this.#reach("a job that is leased in the backup is settled");
      await this.#settle(this.#leased);
      this.#leased = undefined;
    }
    // The final jobs of the last hour have arrived there.
    if (this.#chance(0.5)) await this.#work("other");
    for (let left = this.#pick([3, 5, 8]); left > 0; left--) await this.#pick(this.#moves)();
    this.steps.push("|");
  }

  async beforeBackup(): Promise<void> {
    if (this.#chance(0.5)) this.#leased = await this.#take(["main"]);
    this.steps.push("BACKUP");
    this.#isAfterBackup = true;
  }

  /** While no commit reaches the store. */
  async leaveInDoubt(): Promise<void> {
    const taken = this.#leased;
    if (taken === undefined || this.#chance(0.5)) return;
    const options = this.#pick<SendOptions>([{}, { key: "k" }, { group: "g" }]);
    const next = this.#add("job", options);
    this.#note("commit in doubt", taken.name, "and send", next, options);
    await this.#db.transaction(async (tx) => {
      await tx.accept(taken.job);
      await tx.send(this.#queue("main"), next, options);
    });
    taken.leases.close();
    this.#leased = undefined;
    this.#noteHandled(taken);
    this.#reach("a transaction is in doubt in the backup");
  }

  /** Leases a job from the first of these queues that has one, as a consumer does. */
  async #take(roles: readonly Role[]): Promise<Taken | undefined> {
    for (const role of roles) {
      const leases = new Leases(this.#site.cairn.connection, this.prefix + role, HOUR / 4);
      const [leased] = await leases.acquire(1, 0);
      if (leased === undefined) continue;
      const job = (await read(leases, leased, (error) => Promise.reject(error)))?.message as Message;
      handledMessages.set(job.deliveryId, job);
      return { leases, leased, job, role, name: nameOf(job) };
    }
    return undefined;
  }

  async #send(given: SendOptions = {}): Promise<void> {
    const queue = this.#queue(this.#pick(["main", "main", "main", "other"]));
    const options = { ...given, ...this.#pick([{}, {}, { group: "g" }, { delaySeconds: this.#later() }]) };
    const isPlain = this.#chance(this.#isAfterBackup ? 0.15 : 0.4);
    const names = Array.from({ length: this.#pick([1, 1, 2]) }, () => this.#add("job", options, { isPlain }));
    this.#note(isPlain ? "send plainly" : "send", names, queue.name, options);
    const ended = [...this.removed, ...this.moved].filter((name) => !this.handled.includes(name));
    if (given.key && !isPlain && ended.some((name) => this.fateOf(name).options.key === given.key))
      this.#reach("a failed or removed job gets a successor with its key");
    if (isPlain) await queue.sendAll(names.map((body) => ({ body, ...options })));
    else await this.#transact((tx) => Promise.all(names.map((name) => tx.send(queue, name, options))));
  }

  async #sendDuplicates(): Promise<void> {
    const [queue, name] = [this.#queue("main"), `duplicate-${this.#pick([1, 2, 3, 4])}`];
    const options = { deduplicationId: name };
    const original = this.#fates.get(name);
    const isPublished = name.endsWith("4");
    const [isPlain, count] = [this.#chance(0.2) && !isPublished, this.#pick([1, 1, 3])];
    if (original === undefined) this.#add(isPublished ? "publish" : "job", options, { isPlain, name });
    else if (!isPlain) this.#reach(`a ${original.isInBackup ? "job of the backup" : "lost job"} gets a duplicate`);
    if (original === undefined && !isPlain && count > 1) this.#reach("duplicates are sent at once");
    this.#note(isPlain ? "send plainly" : "send", name, `${count} at once`);
    const send = () => (isPlain ? queue.send(name, options) : this.#transact((tx) => tx.send(queue, name, options)));
    await Promise.all(Array.from({ length: count }, isPublished ? () => this.#publishAs(name, options) : send));
  }

  async #publish(): Promise<void> {
    if (this.#binding === "none" && this.#chance(0.3)) await this.#bind();
    const options = this.#pick<SendOptions>([{}, {}, { key: "k" }, { group: "g" }, { messageId: "7" }]);
    const name = this.#add("publish", options);
    this.#note("publish", name, options);
    await this.#publishAs(name, options);
  }

  async #publishAs(name: string, options: SendOptions): Promise<void> {
    this.needsBinding ||= this.#binding === "new";
    if (this.needsBinding) this.#reach("a binding that the backup lacks routes a publish");
    await this.#transact((tx) => tx.publish(this.#exchange.name, "", name, options));
  }

  async #bind(): Promise<void> {
    this.#note("bind");
    this.#binding = this.#isAfterBackup ? "new" : "old";
    await this.#exchange.bind(this.#queue("other").name);
  }

  async #changeTimer(): Promise<void> {
    const [queue, key, isPlain] = [this.#queue("main"), this.#pick(["t", "u"]), this.#chance(0.2)];
    const earlier = this.#timers.get(key) ?? [];
    const isSet = (await queue.timer(key)) !== undefined;
    const last = isSet ? this.fateOf(earlier.at(-1) as string) : undefined;
    if (last?.isInBackup && !isPlain) this.#reach("a transaction replaces or cancels a timer of the backup");
    if (last && isPlain && this.#isAfterBackup) last.isTimerGone = true;
    if (isSet && this.#chance(0.4)) {
      this.#note(isPlain ? "cancel timer plainly" : "cancel timer", key);
      return void (await (isPlain ? queue.cancelTimer(key) : this.#transact((tx) => tx.cancelTimer(queue, key))));
    }
    const minute = new Date(this.#site.now() + HOUR * 500).getUTCMinutes();
    const time = this.#chance(0.25) ? { cron: `${minute} * * * *`, timeZone: "UTC" } : { inSeconds: this.#later() };
    const options = this.#pick([{}, {}, { key: "k" }, { group: "g" }]);
    const when = { ...time, ...options };
    const name = this.#add("cron" in time ? "cron" : "timer", options, { isPlain });
    this.#timers.set(key, [...earlier, name]);
    this.#note(isPlain ? "schedule plainly" : "schedule", key, name, when);
    await (isPlain ? queue.schedule(key, name, when) : this.#transact((tx) => tx.schedule(queue, key, name, when)));
  }

  async #beginCohort(): Promise<void> {
    const options = this.#chance(0.2) ? { timeoutSeconds: this.#later() } : {};
    const final = this.#add("final", options);
    const names = Array.from({ length: this.#pick([1, 1, 2]) }, () => this.#add("job", {}, { cohort: final }));
    this.#note("begin cohort", final, names, options);
    await this.#transact(async (tx) => {
      const cohort = await tx.beginCohort(this.#queue("other"), final, options);
      for (const name of names) await tx.send(this.#queue("main"), name, { cohort });
    });
    while (this.#chance(0.6)) await this.#work("main");
  }

  async #work(first = this.#pick<Role>(["main", "main", "other", "dead", "deader"])): Promise<void> {
    const taken = await this.#take([first, "main", "other"]);
    if (taken !== undefined) await this.#settle(taken);
  }

  async #fail(): Promise<void> {
    const taken = await this.#take([this.#pick(["main", "dead"]), "main", "other"]);
    if (taken !== undefined) await this.#settle(taken, "reject");
  }

  async #settle(taken: Taken, given?: "reject"): Promise<void> {
    const { leases, leased, job, name, role } = taken;
    const ways = ["commit", "commit", "commit", "commit", "pass on", "finish", "accept over HTTP", "retry"] as const;
    const way = given ?? this.#pick(ways);
    this.#note(way, name, `on ${role}`);
    if (way === "commit") await this.#transact((tx) => tx.accept(job));
    if (way === "pass on") await this.#passOn(taken);
    if (way === "finish") await leases.accept(leased);
    if (way === "reject") await leases.reject(leased, "it fails");
    if (way === "retry") await leases.release([leased], { delaySeconds: HOUR / 2 });
    if (way === "accept over HTTP") await this.#post("/deliveries/accept", { deliveryIds: [job.deliveryId] });
    leases.close();
    if (way === "reject" || way === "retry") this.#afterBackup(this.moved, name);
    else if (way === "accept over HTTP") this.#afterBackup(this.removed, name);
    else this.#noteHandled(taken);
    if (way === "finish") this.#reach("a job is finished without a transaction");
  }

  /** A handler sends a further job, with the id, the headers and the cohort of its own. */
  async #passOn({ job, name }: Taken): Promise<void> {
    const options = { messageId: job.messageId, headers: job.headers ?? {} };
    const cohort = job.deadLetter ? undefined : job.cohort;
    const next = this.#add("job", options, { cohort: cohort && this.fateOf(name).cohort });
    this.#note("as", next);
    await this.#transact(async (tx) => {
      await tx.accept(job);
      await tx.send(this.#queue("main"), next, { ...options, cohort });
    });
  }

  #noteHandled({ name, role }: Taken): void {
    const { kind, isInBackup, options, wasRedirected } = this.fateOf(name);
    this.handled.push(name);
    this.#reach(isInBackup ? "a job of the backup is handled" : "a lost job is handled");
    if (role === "dead" && !this.moved.includes(name)) this.#reach("a dead letter of the backup is handled");
    if (role === "deader") this.#reach("a dead letter's dead letter is handled");
    if (wasRedirected) this.#reach("a job is handled after a redrive to another queue");
    if (options.headers) this.#reach("a job with another's headers is handled");
    else if (options.messageId) this.#reach("a job with a reused id is handled");
    if (kind === "publish" && !isInBackup) this.#reach("a copy of a lost publish is handled");
    if (kind === "timer") this.#reach("a timer's job is handled");
    if (kind === "cron") this.#reach("a cron timer's job is handled");
    if (kind === "final")
      this.#reach(`the final job of a ${isInBackup ? "cohort of the backup" : "lost cohort"} is handled`);
  }

  async #redrive(): Promise<void> {
    const from = this.#queue(this.#pick(["dead", "dead", "deader"]));
    const to = this.#chance(0.4) ? { to: this.#queue("other").name } : {};
    const names = (await Array.fromAsync(from.messages())).map(nameOf);
    if (names.length === 0) return this.#fail();
    this.#note("redrive", names, from.name, to);
    for (const name of names) {
      this.#afterBackup(this.moved, name);
      if ("to" in to && this.#isAfterBackup) this.fateOf(name).wasRedirected = true;
    }
    await this.#removing(() => from.redrive(to));
    while (this.#chance(0.5)) await this.#work("to" in to ? "other" : "main");
  }

  async #remove(): Promise<void> {
    const queue = this.#queue(this.#pick(["main", "main", "dead"]));
    const jobs = await Array.fromAsync(queue.messages());
    if (jobs.length === 0) return;
    const { key, sequence, ...job } = this.#pick(jobs);
    this.#note("remove", nameOf(job), queue.name, { key });
    const byKey = () => (this.#chance(0.5) ? queue.remove(String(key)) : queue.cancelJob(String(key)));
    await this.#removing(key === undefined ? () => queue.purge([sequence]) : byKey);
  }

  /** Notes the jobs that are gone after the action. */
  async #removing(action: () => Promise<unknown>): Promise<void> {
    const list = async (): Promise<string[]> => {
      const lists = ROLES.flatMap((role) =>
        (["available", "delayed"] as const).map((state) => Array.fromAsync(this.#queue(role).messages({ state }))),
      );
      return (await Promise.all(lists)).flat().map(nameOf);
    };
    if (!this.#isAfterBackup) return void (await action());
    const before = await list();
    await action();
    const after = await list();
    for (const name of before) {
      if (after.includes(name)) after.splice(after.indexOf(name), 1);
      else this.removed.push(name);
    }
  }

  #add(
    kind: Fate["kind"],
    options: Fate["options"],
    more: { readonly isPlain?: boolean; readonly name?: string; readonly cohort?: string | undefined } = {},
  ): string {
    const { isPlain = false, name = `${kind}-${this.#fates.size}`, cohort } = more;
    const isInBackup = !this.#isAfterBackup;
    this.#fates.set(name, { kind, options, cohort, isInBackup, isUnlogged: isPlain && !isInBackup });
    return name;
  }

  async #transact(work: (tx: Tx) => unknown): Promise<void> {
    await this.#db.transaction(async (tx) => void (await work(tx)));
    await this.#db.flush({ withinMs: 120_000 });
  }

  #post(path: string, body: object): Promise<unknown> {
    return this.#site.cairn.connection.call("POST", path, { body });
  }

  #queue(role: Role) {
    return this.#site.cairn.queue(this.prefix + role);
  }

  get #exchange() {
    return this.#site.cairn.exchange(`${this.prefix}exchange`);
  }

  #afterBackup(names: string[], name: string): void {
    if (this.#isAfterBackup) names.push(name);
  }

  #reach(situation: Situation): void {
    if (this.#isAfterBackup) this.reached.add(situation);
  }

  #note(...words: readonly unknown[]): void {
    const texts = words.map((word) => (typeof word === "string" ? word : JSON.stringify(word)));
    this.steps.push(texts.join(" ").replaceAll(this.prefix, "").replace(" {}", ""));
  }

  /** Halfway between two full hours of the history, so that the test's own duration changes nothing. */
  #later(): number {
    return this.#pick([0.5, 0.5, 1.5, 2.5]) * HOUR;
  }

  #chance(share: number): boolean {
    return this.#random() < share;
  }

  #pick<const T>(choices: readonly T[]): T {
    return choices[Math.floor(this.#random() * choices.length)] as T;
  }
}

/** What lies between a client process and its two servers. Each fault begins at a request, because a process acts only there. */
import { setTimeout as sleep } from "node:timers/promises";
import { type ForeignAnswer, foreignAnswers } from "../../support/http/foreign-answers.ts";
import type { Chance } from "../history/random.ts";
import type { Actor, Scheduler } from "../scheduler/scheduler.ts";
import type { Note } from "./history.ts";
import { type Remedy, remedies } from "./remedies.ts";

/** The requests of two-phase commit are few, and have the most to lose. So they have faults of their own, and more of them. */
const requests = {
  "a call": { server: "Cairn", rarity: 4 },
  "a call for a branch": { server: "Cairn", rarity: 1 },
  "a statement": { server: "the database", rarity: 16 },
  "a statement of a last step": { server: "the database", rarity: 0.5 },
  "a COMMIT": { server: "the database", rarity: 1 },
} as const;

const mishaps = [
  "is lost",
  "loses its answer",
  "fails, and arrives late",
  "is slow",
  "meets silence",
  "begins an outage",
  "is the last before a crash",
  "is the last before a freeze",
] as const;

type Request = keyof typeof requests;
type Mishap = (typeof mishaps)[number];

const others = [
  "a call to the table fails",
  "a process is stopped",
  "all processes are down for days",
  "Cairn is restored from a backup",
] as const;

/** PostgreSQL, or a pooler, answers with an error that proves nothing: a late cancel, a full disk, or a code that no version has. */
const commitErrors = ["a COMMIT commits, and gets an error", "a COMMIT rolls back, and gets an error"] as const;
const DOUBTFUL_CODES = ["57014", "53100", "ZZ999"] as const;

/** Each strikes a request that handles an earlier failure. */
export const secondFaults = [
  ...(Object.keys(remedies) as Remedy[]).map((remedy) => `a second fault strikes ${remedy}` as const),
  "a repeated call is refused",
  "the repetition of a stored pack is refused",
] as const;

/** Most are quick, so that the process still handles them too. */
const SECOND_MISHAPS: readonly [Mishap, ...Mishap[]] = [
  ...(["is lost", "is lost", "is lost", "loses its answer", "loses its answer", "loses its answer"] as const),
  "fails, and arrives late",
  "is the last before a crash",
];
/** For so long after a process has noticed a fault, its rollbacks and look-ups count as the handling of that fault. */
const HANDLING_MS = 1_000;

export type Fault =
  | `${Request} ${Mishap}`
  | `a proxy answers ${ForeignAnswer}`
  | (typeof commitErrors | typeof others | typeof secondFaults)[number];

export const faults: readonly Fault[] = [
  ...(Object.keys(requests) as Request[]).flatMap((request) =>
    mishaps.map((mishap) => `${request} ${mishap}` as const),
  ),
  ...(Object.keys(foreignAnswers) as ForeignAnswer[]).map((name) => `a proxy answers ${name}` as const),
  ...commitErrors,
  ...others,
  ...secondFaults,
];

/** Longer than recovery leaves a branch to its process, and than most leases. */
const LONG_MS = 25_000;
/** Then the operating system gives the connection up. */
const SILENCE_MS = 60_000;

/** One life of a client process. */
export interface Host {
  readonly actor: Actor;
  /** Ends it at once. What it has sent still arrives. */
  crash(): void;
  readonly crashed: Promise<void>;
}

interface Trip {
  /** Runs when the server learns that the connection has broken. */
  readonly hangUp?: () => unknown;
  readonly remedy?: Remedy | undefined;
}

export class Network {
  isCalm = true;
  readonly #scheduler: Scheduler;
  readonly #chance: Chance;
  readonly #note: Note;
  /** Each run has its own few. With all at once, no work would get far. */
  readonly #mishaps: readonly Mishap[];
  readonly #oneIn: number;
  /** By the server's name, or by that and the name of the only process that can't reach it. */
  readonly #downUntilMs = new Map<string, number>();
  readonly #isAboutSecondFaults: boolean;
  /** How much rarer second faults are than in the runs about them. */
  readonly #secondRarity: number;
  /** When each process has last noticed a fault. */
  readonly #failedAtMs = new Map<Host, number>();

  /** Makes the first faults of the database so many times rarer. */
  databaseRarity = 1;

  constructor(scheduler: Scheduler, chance: Chance, note: Note, isAboutSecondFaults = false) {
    this.#scheduler = scheduler;
    this.#chance = chance;
    this.#note = note;
    // An outage fails the first step of most transactions of a run, and leaves them nothing to handle.
    this.#mishaps = mishaps.filter((one) => chance.isOneIn(2) && !(isAboutSecondFaults && one === "begins an outage"));
    this.#oneIn = chance.of([6, 12, 30]);
    this.#isAboutSecondFaults = isAboutSecondFaults;
    this.#secondRarity = isAboutSecondFaults ? 1 : chance.of([3, Number.POSITIVE_INFINITY]);
  }

  /** Carries a request and its answer. Returns undefined if the connection breaks. `send` runs at the server. */
  async trip<T>(
    host: Host,
    request: Request,
    send: () => Promise<T>,
    { hangUp, remedy }: Trip,
  ): Promise<T | undefined> {
    const [scheduler, chance] = [this.#scheduler, this.#chance];
    const { server } = requests[request];
    const link = `${host.actor.name} to ${server}`;
    const arrive = <R>(ms: number, work: () => Promise<R>): Promise<R> =>
      scheduler.spawn(server, () => sleep(ms).then(work));
    /** The client notices the break after `ms`, and the server after the request, or much later. */
    const fail = async (sent: Promise<unknown> | undefined, ms: number): Promise<undefined> => {
      void arrive(chance.of([ms, ms, ms + chance.whole(0, LONG_MS)]), () => Promise.resolve(sent).then(hangUp));
      await sleep(ms);
      this.#failedAtMs.set(host, scheduler.nowMs);
      return undefined;
    };
    const isDown = [server, link].some((name) => scheduler.nowMs < (this.#downUntilMs.get(name) ?? 0));
    if (isDown) return fail(undefined, 1);
    const [thereMs, backMs, longMs] = [chance.whole(1, 8), chance.whole(1, 8), chance.whole(100, LONG_MS)];
    const mishap = this.#secondMishapOf(host, request, remedy) ?? this.#mishapOf(host, request);
    if (mishap === "begins an outage") this.#downUntilMs.set(chance.of([server, link]), scheduler.nowMs + longMs);
    if (mishap === "is lost" || mishap === "begins an outage") return fail(undefined, thereMs);
    if (mishap === "loses its answer") return fail(arrive(thereMs, send), thereMs + backMs);
    if (mishap === "fails, and arrives late") return fail(arrive(longMs, send), thereMs);
    if (mishap === "meets silence") return fail(chance.isOneIn(2) ? arrive(thereMs, send) : undefined, SILENCE_MS);
    if (mishap === "is the last before a crash") host.crash();
    if (mishap === "is the last before a freeze") host.actor.frozenUntilMs = scheduler.nowMs + longMs;
    const slowMs = mishap === "is slow" ? chance.whole(0, longMs) : undefined;
    const answer = await arrive(slowMs ?? thereMs, send);
    // A timer of the process, so that a frozen one gets the answer later, and a dead one never.
    return sleep(slowMs === undefined ? backMs : longMs - slowMs, answer);
  }

  /** Decides whether a COMMIT that has arrived gets an error as its answer. */
  errorOfCommit(host: Host): { readonly code: string; readonly commits: boolean } | undefined {
    const oneIn = this.#isAboutSecondFaults ? 4 : 2 * this.#oneIn;
    if (this.isCalm || !this.#chance.isOneIn(oneIn * this.databaseRarity)) return undefined;
    const name = this.#chance.of(commitErrors);
    this.#note(host.actor.name, { what: "fault", name });
    this.#failedAtMs.set(host, this.#scheduler.nowMs);
    return { code: this.#chance.of(DOUBTFUL_CODES), commits: name === commitErrors[0] };
  }

  /** Decides whether a fault strikes that the caller carries out itself. Only the runs about second faults have these. */
  strikes({ actor }: Host, name: Fault, oneIn: number): boolean {
    const strikes = !this.isCalm && this.#isAboutSecondFaults && this.#chance.isOneIn(oneIn);
    if (strikes) this.#note(actor.name, { what: "fault", name });
    return strikes;
  }

  #secondMishapOf(host: Host, request: Request, remedy: Remedy | undefined): Mishap | undefined {
    if (this.isCalm || remedy === undefined) return undefined;
    const isAfterFault = this.#scheduler.nowMs <= (this.#failedAtMs.get(host) ?? 0) + HANDLING_MS;
    const { oneIn, mayHaveOtherCause } = remedies[remedy];
    if ((mayHaveOtherCause && !isAfterFault) || !this.#chance.isOneIn(oneIn * this.#secondRarity)) return undefined;
    const mishap = this.#chance.of(SECOND_MISHAPS);
    this.#note(host.actor.name, { what: "fault", name: `a second fault strikes ${remedy}` });
    this.#note(host.actor.name, { what: "fault", name: `${request} ${mishap}` });
    return mishap;
  }

  #mishapOf({ actor }: Host, request: Request): Mishap | undefined {
    const { server, rarity } = requests[request];
    const oneIn = this.#oneIn * rarity * (server === "Cairn" ? 1 : this.databaseRarity);
    if (this.isCalm || !this.#chance.isOneIn(oneIn)) return undefined;
    // A run with outages has hardly any last steps, so these meet every mishap in every run.
    const possible = request === "a statement of a last step" ? mishaps : this.#mishaps;
    const mishap = possible[this.#chance.whole(0, possible.length - 1)];
    if (mishap !== undefined) this.#note(actor.name, { what: "fault", name: `${request} ${mishap}` });
    return mishap;
  }
}

/** By this time after the last fault, each request has arrived, and each process has thawed. */
export const QUIET_AFTER_MS = LONG_MS;

/** The format of the catalogue. Each run has a table of its own, so all scenarios use the same few names. */
import type { Client } from "../../support/http/client.ts";
import type { Answer } from "../../support/http/http.ts";
import type { Deliveries } from "../../support/workers.ts";
import type { Process, World } from "../scheduler/process.ts";
import type { Outcome, Tolerance } from "./judge.ts";
import type { Scene } from "./stage.ts";

export interface Scenario extends Options {
  readonly strategy: "faults" | "orders" | "overlaps" | "delays";
  readonly name: string;
  /** Leads from an empty table to the scene. */
  readonly given: readonly Act[];
  /** What each actor does in the scene, in a process of its own. */
  readonly actors: readonly (readonly Act[])[];
}

export interface Options {
  /** Outcomes that are right although no undisturbed run has them. */
  readonly tolerates?: readonly Tolerance[];
  readonly audit?: Audit;
  /** It makes so many calls that it gets fewer orders, and its reads share the faults. */
  readonly isLarge?: true;
  /** A process reads the store's format before its first call, as in production. */
  readonly checksFormat?: true;
  /** Orders: the processes have not cached the settings of the queues. */
  readonly isCold?: true;
  /** Delays: the part of the request that becomes outdated. */
  readonly outdated?: "epoch" | "lease" | "incarnation" | "attempt";
  /** Delays: the result if the whole request is late. Undefined if the service cannot know that it is outdated. */
  readonly expected?: string;
  /** Delays: the records that such a late request still changes. Default: none. */
  readonly changes?: readonly string[];
  /** Delays: other results that it may have if it was already running. */
  readonly ifHeld?: readonly string[];
}

/** Checks that need no reference. They run in each case and in each reference, and throw if it is wrong. */
export interface Audit {
  /** Runs after a crash, while queries show only a part of its last transaction. */
  whileTorn?(stage: Stage): Promise<void>;
  beforeDrain?(stage: Stage): Promise<void>;
  /** The outcome has the branches as the actors have left them. Those that were still prepared have been rolled back since. */
  afterDrain?(stage: Stage, outcome: Outcome): Promise<void>;
  /** Reads what the final state leaves out. The judge compares the result, too. */
  observe?(stage: Stage): Promise<readonly string[]>;
}

/** A request, a run of a job, or something that the test does to the world. */
export interface Act {
  /** `<method> <path>` as in `shared/api/routes.ts`, or the function of a scheduled job or a queue. */
  readonly route?: string;
  readonly run: (stage: Stage) => Promise<Reply>;
}

export type Reply = Answer<unknown> | string;

/** Acts in sequence, nested as is convenient. */
export type Acts = Act | readonly Acts[];

/** What one actor works with. */
export interface Stage extends World {
  readonly process: Process;
  readonly client: Client;
  readonly scene: Scene;
  /** The deliveries that it settles. */
  readonly ids: string[];
  readonly headers?: Readonly<Record<string, string>>;
  readonly deliveries?: Deliveries;
  /** The service relies on snapshots, as it does on SQLite and PostgreSQL. Default: it runs as on DynamoDB. */
  readonly hasSnapshots?: boolean;
}

export const listOf = (acts: Acts): readonly Act[] => ("run" in acts ? [acts] : acts.flatMap(listOf));

/** Whatever fault one of its calls has, the request is executed once or not at all. */
export const faults = (how: string, given: Acts, request: Act, options?: Options): Scenario =>
  scenario("faults", `${request.route} ${how}`.trim(), given, [request], options);

/** Each order of the actors' calls ends like some order of whole requests. */
export const orders = (name: string, given: Acts, actors: readonly Acts[], options?: Options): Scenario =>
  scenario("orders", name, given, actors, options);

/** Wherever the writer interrupts the reader, and however that tears its queries, they end like some order of whole requests. */
export const overlaps = (name: string, given: Acts, reader: Acts, writer: Acts, options?: Options): Scenario =>
  scenario("overlaps", name, given, [reader, writer], options);

/** Wherever the request is held until `overtaking` is over, it changes nothing afterwards. */
export const delays = (how: string, given: Acts, request: Act, overtaking: Acts, options: Options): Scenario =>
  scenario("delays", `${request.route} ${how}`, given, [request, overtaking], options);

const scenario = (
  strategy: Scenario["strategy"],
  name: string,
  given: Acts,
  actors: readonly Acts[],
  options?: Options,
): Scenario => ({ strategy, name, given: listOf(given), actors: actors.map(listOf), ...options });

export const routeOf = ({ actors }: Scenario): string => actors[0]?.[0]?.route ?? "";

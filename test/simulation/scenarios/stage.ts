/** Builds the scene of a scenario once, and plays each case on a copy of it. */
import type { QueueName } from "../../../shared/resources.ts";
import { withLog } from "../../../shared/telemetry/log.ts";
import type { Dispatcher } from "../../../shared/transport/port.ts";
import { clientOf } from "../../support/http/client.ts";
import type { Queued } from "../../support/queues.ts";
import { newWorld, Process, TABLE, type World } from "../scheduler/process.ts";
import { Scheduler, START_MS } from "../scheduler/scheduler.ts";
import { Table } from "../scheduler/table.ts";
import { type Acts, listOf, type Scenario, type Stage } from "./scenario.ts";
import { seed } from "./settings.ts";
import { resultOf } from "./summary.ts";

export interface Scene {
  readonly scenario: Scenario;
  readonly table: Table;
  readonly queued: Readonly<Record<QueueName, readonly Queued[]>>;
  readonly ids: readonly string[];
  readonly nowMs: number;
}

export const sceneOf = (scenario: Scenario): Promise<Scene> => {
  const queued = { commands: [], "failed-commands": [] };
  return play({ scenario, table: new Table(), queued, ids: [], nowMs: START_MS }, async (stage) => {
    const { table, queues, ids, scheduler } = stage;
    await scheduler.spawn("given", () => perform(stage, scenario.given));
    const [commands, failed] = [await queues.drain(TABLE), await queues.drain(TABLE, "failed-commands")];
    return { scenario, table, queued: { commands, "failed-commands": failed }, ids, nowMs: scheduler.nowMs };
  });
};

/** Runs `script` under a new scheduler. Only the log lines of unexpected errors are printed. */
export const play = <T>(scene: Scene, script: (stage: Stage) => Promise<T>): Promise<T> => {
  const scheduler = new Scheduler(`${seed} ${scene.scenario.name}`, scene.nowMs);
  const log = (line: string) => line.includes('"stack"') && console.error(line);
  return scheduler.run(async () => {
    const world = await newWorld(scheduler, new Table(scene.table));
    for (const [name, messages] of Object.entries(scene.queued))
      await world.queues.fill(TABLE, messages, name as QueueName);
    return withLog(log, () => script(newStage({ ...world, scene })));
  });
};

/** Every bell is lost, so the messages of a subscribed queue stay there. */
const dispatcher: Dispatcher = { ring: async () => {}, check: async () => undefined };

/** A new process in the same world. */
export const newStage = (world: World & Pick<Stage, "scene" | "hasSnapshots">): Stage => {
  const { hasSnapshots = false } = world;
  const { checksFormat = false } = world.scene.scenario;
  const process = new Process(world, { dispatcher, hasSnapshots, checksFormat });
  return { ...world, process, client: clientOf(process.fetch), ids: [...world.scene.ids] };
};

/** A new process on a store whose reads are snapshots. */
export const withSnapshots = (stage: Stage): Stage => newStage({ ...stage, torn: undefined, hasSnapshots: true });

/** Does acts that must succeed, or have one of the `allowed` results. */
export const perform = async (stage: Stage, acts: Acts, allowed: readonly string[] = []): Promise<void> => {
  for (const { route, run } of listOf(acts)) {
    const result = resultOf(await run(stage));
    if (!SUCCESS.test(result) && !allowed.includes(result)) throw new Error(`${route} was answered with ${result}`);
  }
};

const SUCCESS = /^((done|20\d|XA_OK|XA_HEUR\w+|accepted|released|rejected)(, |$))+$/;

/** Adds the description of a case to its error. */
export const failIn =
  (description: () => string) =>
  (cause: unknown): never => {
    throw new Error(description(), { cause });
  };

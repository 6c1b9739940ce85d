/** Holds a request before it begins, and at each of its calls, while the second actor makes it outdated. The references change only what the scenario names. */
import { changesBetween, changesButCounters } from "../../../support/tables/table-changes.ts";
import type { Step } from "../../scheduler/scheduler.ts";
import { judge, type Outcome, type Tolerance } from "../judge.ts";
import type { Act, Stage } from "../scenario.ts";
import { failIn, newStage, perform, play, type Scene } from "../stage.ts";
import { resultOf } from "../summary.ts";
import { accessesOf, hasEffect, keyOf, textOfCall } from "./footprint.ts";

/** Returns the number of places where it was held. */
export const tryDelays = async (scene: Scene): Promise<number> => {
  const { expected, ifHeld = [], changes = [], tolerates = [] } = scene.scenario;
  const results = expected === undefined ? ifHeld : [expected, ...ifHeld];
  const references = results.map((result) => ({ responses: [[result]], changes }));
  let wasRefused = false;
  for (let index = expected === undefined ? 1 : 0; ; index++) {
    const calls: Step[] = [];
    const isOver = await play(scene, async (stage) => {
      const outcome = await holdAt(stage, index, calls, results);
      if (outcome === undefined) return true;
      if (index === 0) judge(outcome, references.slice(0, 1));
      else if (judge(outcome, references, [tookEffectBefore, ...tolerates]) === undefined) wasRefused = true;
      return false;
    }).catch(failIn(() => `held at step ${index}, after\n${calls.map(textOfCall).join("\n")}`));
    if (isOver && !wasRefused) throw new Error("wherever the request was held, it needed a tolerance");
    if (isOver) return index - Number(expected === undefined);
  }
};

const tookEffectBefore: Tolerance = {
  because: "a request that took effect before it was held may report success",
  allows: ({ callsBefore = [], changes, responses }) =>
    callsBefore.some(hasEffect) && changes?.length === 0 && !String(responses).includes("failed"),
};

/** Step 0 is the way to the service. Returns undefined if the request has fewer steps. */
const holdAt = async (
  stage: Stage,
  index: number,
  callsBefore: Step[],
  results: readonly string[],
): Promise<Outcome | undefined> => {
  const { scheduler, table, scene } = stage;
  const [[request] = [], overtaking = []] = scene.scenario.actors;
  const { strategy } = scheduler;
  let isHeld = false;
  scheduler.strategy = (ready) => {
    const free = ready.filter((step) => step.actor !== "request" || step.index !== index);
    isHeld = free.length < ready.length;
    if (free[0]?.actor === "request") callsBefore.push(free[0]);
    return strategy(free);
  };
  const reply = scheduler.spawn("request", async () => {
    await scheduler.step({ operation: "arrival", input: {} });
    return (request as Act).run(newStage(stage));
  });
  await scheduler.idle();
  if (!isHeld) return undefined;
  // The request may have taken effect before it was held. Then the other actor is the late one.
  await perform(stage, overtaking, callsBefore.some(hasEffect) ? results : []);
  const records = () => table.rows().map(({ item }) => item);
  const before = records();
  scheduler.strategy = strategy;
  const responses = [[resultOf(await reply)]];
  // It may delete what it had stored for a transaction that then failed, and the payloads that it had read for one that succeeded.
  const stored = callsBefore
    .filter((call) => !hasEffect(call))
    .flatMap(accessesOf)
    .filter(({ isWritten, pk }) => isWritten || (pk.startsWith("PAYLOAD#") && callsBefore.some(hasEffect)));
  const isCleanup = (change: string) => stored.some((access) => change === `${keyOf(access)} is gone`);
  const changes = (index === 0 ? changesBetween : changesButCounters)(before, records());
  return { responses, changes: changes.filter((change) => !isCleanup(change)), callsBefore };
};

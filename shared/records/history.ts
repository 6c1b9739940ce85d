/**
 * A record of the history has runs of one queue and one kind that ended in the same second. It is written once, and never changed.
 * Sort keys count down, so that a query finds the newest runs first.
 */
import { randomBytes } from "node:crypto";
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { outcomes, type Run, type RunKind } from "../domain/history.ts";
import { SHARDS } from "../domain/limits.ts";
import { lanesOf, type Queue, type QueueRef, queueId } from "../domain/queue.ts";
import { bytes, json, text } from "./item-reader.ts";
import { type Item, put, type Write } from "./write.ts";

const LAST_SECOND = 9_999_999_999;

/** The beginning of the sort keys of a second. */
export const secondSk = (atMs: number): string =>
  String(Math.min(LAST_SECOND, Math.max(0, LAST_SECOND - Math.floor(atMs / 1000)))).padStart(10, "0");

/** The beginning of the record's second. */
export const msOfRecord = (item: Item): number => (LAST_SECOND - Number(text(item, "sk").slice(0, 10))) * 1000;

/** Tells the records of one second apart. */
export const idOfRecord = (item: Item): string => text(item, "sk").slice(11);

/**
 * A message costs its partition about four times as much as its run costs the history. A queue never loses partitions, so a reader
 * with the current settings finds every shard.
 */
export const historyShardsOf = (queue: Queue): number =>
  Math.min(SHARDS, Math.ceil(lanesOf(queue).reduce((sum, { partitions }) => sum + partitions, 0) / 4));

export const historyPk = (queue: QueueRef, kind: RunKind, shard: number): string =>
  `RUNS#${queueId(queue)}#${kind}#${shard}`;

/** A shorter text fits one write unit without compression. */
const PLAIN_BYTES = 800;

/** Needs no condition: a repeated request writes the same record again. */
export const putRuns = (pk: string, runs: readonly [Run, ...Run[]], keptSeconds: number): Write => {
  const [{ endedAtMs }] = runs;
  const plain = JSON.stringify(runs.map(tupleOf));
  const content = Buffer.byteLength(plain) <= PLAIN_BYTES ? { j: plain } : { z: deflateRawSync(plain) };
  const sk = `${secondSk(endedAtMs)}#${randomBytes(6).toString("hex")}`;
  return put({ pk, sk }, { ...content, ttl: Math.floor(endedAtMs / 1000) + 1 + keptSeconds });
};

/** Leaves out the runs with an outcome that only a newer version knows. */
export const readRuns = (item: Item): readonly Run[] => {
  const secondMs = msOfRecord(item);
  const tuples: unknown = "z" in item ? JSON.parse(inflateRawSync(bytes(item, "z")).toString()) : json(item, "j");
  return (tuples as readonly RunTuple[]).flatMap((tuple) => runOf(secondMs, tuple) ?? []);
};

/** JSON has null for what is absent. */
type Maybe<T> = T | null | undefined;

/** Times are relative to the end, which keeps them short. New fields go at the end. */
type RunTuple = readonly [
  endedInSecondMs: number,
  outcome: number,
  messageId: string,
  enqueuedAgoMs: number,
  attempt: Maybe<number>,
  startedAgoMs: Maybe<number>,
  durationMs: Maybe<number>,
  waitMs: Maybe<number>,
  ...texts: Maybe<string>[],
];

const tupleOf = (run: Run): RunTuple => {
  const { endedAtMs, startedAtMs } = run;
  const texts = [
    run.consumer,
    run.reason,
    run.key,
    run.tenant,
    run.timer,
    run.body,
    run.traceId,
    run.firstEnqueuedAtMs?.toString(36),
  ];
  return [
    endedAtMs % 1000,
    outcomes.indexOf(run.outcome),
    run.messageId,
    endedAtMs - run.enqueuedAtMs,
    run.attempt,
    startedAtMs === undefined ? undefined : endedAtMs - startedAtMs,
    run.durationMs,
    run.waitMs,
    ...texts.slice(0, texts.findLastIndex((one) => one !== undefined) + 1),
  ];
};

const runOf = (secondMs: number, tuple: RunTuple): Run | undefined => {
  const [ms, code, messageId, enqueuedAgoMs, attempt, startedAgoMs, durationMs, waitMs, ...texts] = tuple;
  const [consumer, reason, key, tenant, timer, body, traceId, first] = texts.map((one) => one ?? undefined);
  const [outcome, endedAtMs] = [outcomes[code], secondMs + ms];
  if (outcome === undefined) return undefined;
  return {
    outcome,
    endedAtMs,
    messageId,
    enqueuedAtMs: endedAtMs - enqueuedAgoMs,
    firstEnqueuedAtMs: first === undefined ? undefined : Number.parseInt(first, 36),
    attempt: attempt ?? undefined,
    startedAtMs: typeof startedAgoMs === "number" ? endedAtMs - startedAgoMs : undefined,
    durationMs: durationMs ?? undefined,
    waitMs: waitMs ?? undefined,
    consumer,
    reason,
    key,
    tenant,
    timer,
    body,
    traceId,
  };
};

import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { DynamoDB } from "@aws-sdk/client-dynamodb";
import { DynamoDBStreams, type Shard, type _Record as StreamRecord } from "@aws-sdk/client-dynamodb-streams";
import { contextOf, type Handler } from "../handlers.ts";
import { oneLine } from "../start-failure.ts";

export interface TableStream {
  readonly endpoint: string;
  readonly tableName: string;
  /** Stores the position, so that the next start continues from there. */
  readonly positionFile: string;
}

export interface StreamSourceWanted extends TableStream {
  /** The function that is invoked with the changes. */
  readonly lambda: string;
  readonly handler: Handler;
  readonly batchSize: number;
  /** Gets one line for each failure. */
  readonly log: (line: string) => void;
}

const pauseWhenEmptyMs = 50;
/** The pause after a failure, which doubles each time. */
const firstPauseMs = 100;
const longestPauseMs = 2_000;
/** How long the list of shards is cached. A real stream gets new shards about every 4 hours. */
const shardsForMs = 10_000;
/** DynamoDB keeps changes for a day. Dynoxide keeps them forever, so older ones are skipped. */
const keptMs = 24 * 3_600_000;
const timeoutMs = 30_000;

/** Invokes the function with all changes of the table, like Lambda's event source mapping: in order, with retries until it succeeds. */
export class StreamSource {
  readonly #wanted: StreamSourceWanted;
  readonly #tables: DynamoDB;
  readonly #streams: DynamoDBStreams;
  readonly #reading: Promise<void>;
  readonly #iterators = new Map<string, string>();
  readonly #stopping = new AbortController();
  #position: StreamPosition | undefined;
  #shards: readonly Shard[] = [];
  #shardsUntilMs = 0;

  constructor(wanted: StreamSourceWanted) {
    this.#wanted = wanted;
    this.#tables = new DynamoDB({ endpoint: wanted.endpoint, maxAttempts: 2 });
    this.#streams = new DynamoDBStreams({ endpoint: wanted.endpoint, maxAttempts: 2 });
    this.#reading = this.#read();
  }

  /** Waits for running invocations. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#reading;
    this.#tables.destroy();
    this.#streams.destroy();
  }

  async #read(): Promise<void> {
    let pauseMs = 0;
    while (!this.#stopping.signal.aborted) {
      try {
        const position = await this.#positionNow();
        const counts = await Promise.all(
          (await this.#openShards(position)).map((shard) => this.#readOnce(position.streamArn, shard)),
        );
        if (!counts.some((count) => count > 0)) await this.#pause(pauseWhenEmptyMs);
        pauseMs = 0;
      } catch (error) {
        if (pauseMs === 0) this.#wanted.log(`${this.#wanted.lambda} is behind: ${oneLine(error)}`);
        pauseMs = Math.min(longestPauseMs, Math.max(firstPauseMs, pauseMs * 2));
        // Iterators expire after some minutes. New ones begin after the last applied change.
        this.#iterators.clear();
        this.#shardsUntilMs = 0;
        await this.#pause(pauseMs);
      }
    }
  }

  async #pause(ms: number): Promise<void> {
    await sleep(ms, undefined, { signal: this.#stopping.signal }).catch(() => {});
  }

  async #positionNow(): Promise<StreamPosition> {
    if (this.#position !== undefined) return this.#position;
    const { Table } = await this.#tables.describeTable({ TableName: this.#wanted.tableName });
    if (Table?.LatestStreamArn === undefined) throw new Error(`the table ${this.#wanted.tableName} has no stream`);
    this.#position = readPosition(this.#wanted.positionFile, Table.LatestStreamArn);
    return this.#position;
  }

  /** Unfinished shards whose parent is finished: later changes of a record are in a child of its first shard. */
  async #openShards({ streamArn, shards }: StreamPosition): Promise<readonly string[]> {
    if (performance.now() > this.#shardsUntilMs) {
      this.#shards = await this.#describe(streamArn);
      this.#shardsUntilMs = performance.now() + shardsForMs;
    }
    const open = new Set(
      this.#shards.flatMap(({ ShardId = "" }) => (shards[ShardId]?.isOver === true ? [] : [ShardId])),
    );
    return this.#shards.flatMap(({ ShardId = "", ParentShardId = "" }) =>
      open.has(ShardId) && !open.has(ParentShardId) ? [ShardId] : [],
    );
  }

  async #describe(StreamArn: string): Promise<readonly Shard[]> {
    const all: Shard[] = [];
    for (let ExclusiveStartShardId: string | undefined; ;) {
      const { StreamDescription } = await this.#streams.describeStream({ StreamArn, ExclusiveStartShardId });
      all.push(...(StreamDescription?.Shards ?? []));
      ExclusiveStartShardId = StreamDescription?.LastEvaluatedShardId;
      if (ExclusiveStartShardId === undefined) return all;
    }
  }

  /** Handles one batch; returns its number of changes. */
  async #readOnce(streamArn: string, shard: string): Promise<number> {
    const { after } = this.#position?.shards[shard] ?? {};
    const ShardIterator = this.#iterators.get(shard) ?? (await this.#iterator(streamArn, shard, after));
    const { Records = [], NextShardIterator } = await this.#streams.getRecords({
      ShardIterator,
      Limit: this.#wanted.batchSize,
    });
    const oldestMs = Date.now() - keptMs;
    const kept = after === undefined ? Records.filter((record) => writtenAtMs(record) > oldestMs) : Records;
    if (kept.length > 0) await this.#invoke(kept);
    const last = Records.at(-1)?.dynamodb?.SequenceNumber ?? after;
    // Skipped changes need no position: the next start skips them, too.
    if (kept.length > 0) this.#keep(shard, { ...(last !== undefined && { after: last }) });
    if (NextShardIterator === undefined) {
      this.#keep(shard, { ...(last !== undefined && { after: last }), isOver: true });
      this.#shardsUntilMs = 0;
    } else this.#iterators.set(shard, NextShardIterator);
    return Records.length;
  }

  async #iterator(StreamArn: string, ShardId: string, after: string | undefined): Promise<string> {
    const from =
      after === undefined
        ? ({ ShardIteratorType: "TRIM_HORIZON" } as const)
        : ({ ShardIteratorType: "AFTER_SEQUENCE_NUMBER", SequenceNumber: after } as const);
    const { ShardIterator } = await this.#streams.getShardIterator({ StreamArn, ShardId, ...from });
    if (ShardIterator === undefined) throw new Error(`shard ${ShardId} has no iterator`);
    return ShardIterator;
  }

  /** If this throws, the shard waits: later changes must not be applied first. */
  async #invoke(records: readonly StreamRecord[]): Promise<void> {
    const { handler, lambda } = this.#wanted;
    await handler(streamEvent(records), contextOf(lambda, timeoutMs));
  }

  #keep(shard: string, position: ShardPosition): void {
    if (this.#position === undefined) return;
    this.#position = { ...this.#position, shards: { ...this.#position.shards, [shard]: position } };
    writePosition(this.#wanted.positionFile, this.#position);
  }
}

const writtenAtMs = ({ dynamodb }: StreamRecord): number => dynamodb?.ApproximateCreationDateTime?.getTime() ?? 0;

/** The fields that the function reads of the event with which Lambda passes on changes. Binary values are base64. */
function streamEvent(records: readonly StreamRecord[]): object {
  return {
    Records: records.map(({ eventName, dynamodb }) => ({
      eventName,
      dynamodb: { NewImage: dynamodb?.NewImage && encoded(dynamodb.NewImage) },
    })),
  };
}

function encoded(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString("base64");
  if (Array.isArray(value)) return value.map(encoded);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).flatMap(([k, v]) => (v === undefined ? [] : [[k, encoded(v)]])));
}

/** For each shard, the last change that was applied, and whether the shard is finished. */
interface StreamPosition {
  readonly streamArn: string;
  readonly shards: Readonly<Record<string, ShardPosition>>;
}

interface ShardPosition {
  readonly after?: string;
  readonly isOver?: boolean;
}

/** The stored position, or the beginning if the file is missing, damaged, or of another stream. */
function readPosition(file: string, streamArn: string): StreamPosition {
  try {
    const kept = JSON.parse(readFileSync(file, "utf8")) as StreamPosition;
    if (kept.streamArn === streamArn) return kept;
  } catch {
    // Reading from the beginning is safe: the replica ignores changes that it already has.
  }
  return { streamArn, shards: {} };
}

/** Atomic, also if the process is killed. */
function writePosition(file: string, position: StreamPosition): void {
  writeFileSync(`${file}.new`, JSON.stringify(position));
  renameSync(`${file}.new`, file);
}

/** What SQS clients have set on a queue, and its settings have no field for. Its record stores this: don't rename the fields. */
export interface SqsSettings {
  /** By their names in SQS. They apply to SQS calls only. */
  readonly attributes: Readonly<Record<string, string>>;
  readonly tags: Readonly<Record<string, string>>;
  /** Of a FIFO queue. Each one ends the deduplication of earlier messages. */
  readonly purges: number;
  readonly modifiedAtMs?: number;
  /** How long the queue remembers a deduplication id, also one of a native call. Absent: as long as other queues. */
  readonly deduplicationSeconds?: number;
}

export const noSqsSettings: SqsSettings = { attributes: {}, tags: {}, purges: 0 };

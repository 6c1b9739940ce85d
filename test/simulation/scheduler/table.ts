/** A DynamoDB table in memory. It answers at once, is cheap to copy, and remembers earlier states for outdated reads. */
import { ConditionalCheckFailedException, TransactionCanceledException } from "@aws-sdk/client-dynamodb";
import { applyUpdates, meetsCondition } from "../../../shared/records/evaluate.ts";
import { type Item, itemBytes, type Key, type Write } from "../../../shared/records/write.ts";
import { toItem } from "../../../shared/store/requests.ts";
import { type Attributes, type Input, isBefore, keyIn, rangeOf, writeOf } from "./expressions.ts";

/** A call as the SDK makes it. */
export interface Call {
  /** `GetItem`, `TransactWriteItems`, `SendMessageBatch`, … */
  readonly operation: string;
  readonly input: Input;
}

/** What a read sees: the present, the latest state that gives another result, or an empty table. */
export type View = "current" | "outdated" | "empty";

/** A record. A write replaces it, and never changes it. */
export interface Row extends Key {
  readonly item: Item;
  readonly attributes: Attributes;
  readonly bytes: number;
}

const PAGE_BYTES = 1024 * 1024;
const ITEM_BYTES = 400 * 1024;
const TOKEN_MS = 10 * 60_000;
const KEPT_STATES = 16;

const refused = { message: "The conditional request failed", $metadata: { httpStatusCode: 400 } };

export class Table {
  /** The states of each partition, newest first. Each is sorted. */
  readonly #partitions: Map<string, readonly (readonly Row[])[]>;
  /** When each transaction succeeded. */
  readonly #tokens = new Map<string | undefined, number>();

  constructor(original?: Table) {
    this.#partitions = new Map(original === undefined ? [] : original.#partitions);
  }

  rows(): readonly Row[] {
    return [...this.#partitions.keys()].sort().flatMap((pk) => this.rowsOf(pk));
  }

  rowsOf(pk: string): readonly Row[] {
    return this.#partitions.get(pk)?.[0] ?? [];
  }

  /** Leaves abandoned sessions. Callers are meant to see that those are forgotten, and `broker/messages/idle-records.test.ts` tests it. */
  deleteExpired(nowMs: number): void {
    for (const row of this.rows()) {
      if (Number(row.item.ttl) * 1000 <= nowMs && row.item.st !== "attached") this.#replace(row, undefined);
    }
  }

  /** Returns or throws what the SDK would. */
  answer({ operation, input }: Call, nowMs: number, view: View = "current"): object {
    switch (operation) {
      case "GetItem":
        return { Item: this.#get(keyIn(input.Key), view)?.attributes };
      case "BatchGetItem": {
        const found = (key: Attributes) => this.#get(keyIn(key), view)?.attributes ?? [];
        const tables = Object.entries(input.RequestItems ?? {});
        return {
          Responses: Object.fromEntries(tables.map(([name, { Keys }]) => [name, Keys.flatMap<Attributes>(found)])),
        };
      }
      case "Query": {
        const { pk, includes } = rangeOf(input);
        return pageOf(this.#read(pk, includes, view), input.Limit);
      }
      case "Scan":
        return { Items: this.rows().map(({ attributes }) => attributes) };
      case "PutItem":
      case "UpdateItem":
      case "DeleteItem":
        return this.#writeOne(writeOf(operation.replace("Item", ""), input));
      case "TransactWriteItems":
        return this.#writeAll(input, nowMs);
      default:
        throw new Error(`the operation ${operation} is unknown: add it to Table`);
    }
  }

  #get({ pk, sk }: Key, view: View = "current"): Row | undefined {
    return this.#read(pk, (other) => other === sk, view)[0];
  }

  #read(pk: string, includes: (sk: string) => boolean, view: View): readonly Row[] {
    const states = view === "empty" ? [] : (this.#partitions.get(pk) ?? []);
    const select = (rows: readonly Row[] = []) => rows.filter(({ sk }) => includes(sk));
    const current = select(states[0]);
    if (view === "current") return current;
    const differs = (rows: readonly Row[]) =>
      rows.length !== current.length || rows.some((row, i) => row !== current[i]);
    return states.map(select).find(differs) ?? current;
  }

  #writeOne(write: Write): object {
    const { Code, Item } = this.#check(write);
    if (Code !== "None") throw new ConditionalCheckFailedException({ ...refused, Item });
    this.#apply(write);
    if (write.kind !== "update") return {};
    const { set = [], add = [] } = write.change;
    const after = this.#get(write.key)?.attributes;
    return { Attributes: Object.fromEntries([...set, ...add].map(([[name]]) => [name, after?.[name]])) };
  }

  #writeAll({ TransactItems = [], ClientRequestToken }: Input, nowMs: number): object {
    if (nowMs < (this.#tokens.get(ClientRequestToken) ?? 0) + TOKEN_MS) return {};
    const writes = TransactItems.flatMap((item) => Object.entries(item).map((entry) => writeOf(...entry)));
    const CancellationReasons = writes.map((write) => this.#check(write));
    if (CancellationReasons.some(({ Code }) => Code !== "None")) {
      throw new TransactionCanceledException({ ...refused, CancellationReasons });
    }
    for (const write of writes) this.#apply(write);
    if (ClientRequestToken !== undefined) this.#tokens.set(ClientRequestToken, nowMs);
    return {};
  }

  #check({ key, require }: Write): { readonly Code: string; readonly Item?: Attributes | undefined } {
    const row = this.#get(key);
    const isMet = require.every((term) => meetsCondition(term, row?.item));
    return isMet ? { Code: "None" } : { Code: "ConditionalCheckFailed", Item: row?.attributes };
  }

  #apply(write: Write): void {
    const { key } = write;
    if (write.kind === "put") this.#replace(key, write.item);
    if (write.kind === "update") this.#replace(key, applyUpdates(this.#get(key)?.item ?? { ...key }, write.change));
    if (write.kind === "delete") this.#replace(key, undefined);
  }

  #replace({ pk, sk }: Key, item: Item | undefined): void {
    const states = this.#partitions.get(pk) ?? [[]];
    const rows = (states[0] ?? []).filter((row) => row.sk !== sk);
    if (item !== undefined) {
      const bytes = itemBytes(item);
      if (bytes > ITEM_BYTES) throw new Error(`a record has ${bytes} bytes, more than ${ITEM_BYTES}`);
      rows.splice(rows.findLastIndex((row) => isBefore(row.sk, sk)) + 1, 0, {
        pk,
        sk,
        item,
        attributes: toItem(item),
        bytes,
      });
    }
    this.#partitions.set(pk, [rows, ...states.slice(0, KEPT_STATES)]);
  }
}

export const pageOf = (rows: readonly Row[], limit?: number): object => {
  const Items: Attributes[] = [];
  let bytes = 0;
  for (const row of rows) {
    bytes += row.bytes;
    if (Items.push(row.attributes) === limit || bytes >= PAGE_BYTES) return { Items, LastEvaluatedKey: row.attributes };
  }
  return { Items };
};

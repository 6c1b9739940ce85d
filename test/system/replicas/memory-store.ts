/** A table in memory, for tests that run thousands of times. Conditions and updates work as in the real table. */

import { applyUpdates, meetsCondition } from "../../../shared/records/evaluate.ts";
import { isMap } from "../../../shared/records/item-reader.ts";
import { keyOf, keyText } from "../../../shared/records/keys.ts";
import type { Item, Key, Write } from "../../../shared/records/write.ts";
import type { CommitResult, Failure, Page, Query, ScannableStore, ScanPage } from "../../../shared/store/port.ts";

const PAGE = 40;

export class MemoryStore implements ScannableStore {
  readonly #items: Map<string, Item>;
  #sorted: readonly Item[] | undefined;

  constructor(items: readonly Item[] = []) {
    this.#items = new Map(items.map((item) => [keyText(keyOf(item)), item]));
  }

  get items(): readonly Item[] {
    this.#sorted ??= [...this.#items.keys()].sort().map((name) => this.#items.get(name) as Item);
    return this.#sorted;
  }

  async read(key: Key): Promise<Item | undefined> {
    return this.#items.get(keyText(key));
  }

  async readAll(keys: readonly Key[]): Promise<readonly (Item | undefined)[]> {
    return keys.map((key) => this.#items.get(keyText(key)));
  }

  async query({ pk, from, after, to, beginsWith, limit }: Query): Promise<Page> {
    const found = this.items.filter((item) => {
      if (item.pk !== pk) return false;
      const sk = String(item.sk);
      return (
        (from === undefined || sk >= from) &&
        (after === undefined || sk > after) &&
        (to === undefined || sk <= to) &&
        (beginsWith === undefined || sk.startsWith(beginsWith))
      );
    });
    const items = found.slice(0, limit);
    const last = items.at(-1);
    return { items, ...(items.length < found.length && last !== undefined && { next: String(last.sk) }) };
  }

  async commit(writes: readonly Write[]): Promise<CommitResult> {
    const names = new Set(writes.map(({ key }) => keyText(key)));
    if (names.size < writes.length || writes.length > 100) throw new Error("a record twice, or more than 100");
    const failures = writes.flatMap((write): Failure[] => {
      const found = this.#items.get(keyText(write.key));
      if (write.require.every((term) => meetsCondition(term, found))) return [];
      return [{ write, ...(found !== undefined && { found }) }];
    });
    if (failures.length > 0) return { done: false, failures, repeated: false };
    for (const write of writes) this.#make(write);
    return { done: true };
  }

  async incrementCounter(write: Extract<Write, { kind: "update" }>): Promise<Item | undefined> {
    return (await this.commit([write])).done ? this.#items.get(keyText(write.key)) : undefined;
  }

  async scan(after?: Key): Promise<ScanPage> {
    const all = this.items;
    const at = after === undefined ? 0 : all.findIndex((item) => keyText(keyOf(item)) > keyText(after));
    const items = at === -1 ? [] : all.slice(at, at + PAGE);
    const last = items.at(-1);
    return { items, ...(last !== undefined && items.length === PAGE && { next: keyOf(last) }) };
  }

  #make(write: Write): void {
    const name = keyText(write.key);
    this.#sorted = undefined;
    if (write.kind === "put") this.#items.set(name, defined({ ...write.item, ...write.key }));
    else if (write.kind === "delete") this.#items.delete(name);
    else if (write.kind === "update") {
      this.#items.set(name, defined(applyUpdates(this.#items.get(name) ?? { ...write.key }, write.change)));
    }
  }
}

/** Attributes without a value are not stored. */
const defined = (item: Item): Item =>
  Object.fromEntries(
    Object.entries(item).flatMap(([name, value]) =>
      value === undefined ? [] : [[name, isMap(value) ? defined(value as Item) : value]],
    ),
  );

/** Reads that arrive together share a statement. */
import type { Key } from "../../records/write.ts";
import type { Stored } from "../like-dynamodb.ts";
import type { Query } from "../port.ts";
import { Batches } from "./batches.ts";
import type { Database } from "./database.ts";
import { pageSql, type Range, readRecords } from "./functions.ts";
import { type Hex, hex } from "./literals.ts";
import { type Content, contentOf, NOT_TEXT, pkOf, rowKeyOf, storedOf } from "./rows.ts";
import { SHORTCUT_KEY } from "./shortcuts.ts";

/** The server looks at this many records for a page, even if the first few fill it. */
export const ROWS_PER_PAGE = 25_000;
export const ROWS_PER_SCAN = 1_000;

/** A page may be three times as large as a record, so a statement returns at most about 50 MB. */
const WEIGHT = { record: 1, page: 3, statement: 120 } as const;

/** Up to this weight, a result has at most about 12 MB in hexadecimal, and so fits into the `work_mem` of `OF_SESSION`. */
const PREPARED_WEIGHT = 12;

const weightOf = ({ limit }: Pick<Query, "limit">): number => (limit === 1 ? WEIGHT.record : WEIGHT.page);

const justAfter = (text: string): Hex => hex(`${text}\0`);

export const PAGES_PER_STATEMENT = WEIGHT.statement / WEIGHT.page;

export function rangeOf({ pk, from = "", after, to, beginsWith, limit = ROWS_PER_PAGE }: Query): Range {
  const first = hex(beginsWith || from);
  const sk = after === undefined || hex(after) < first ? first : justAfter(after);
  const below = to === undefined ? (`${hex(beginsWith ?? "")}${NOT_TEXT}` as Hex) : justAfter(to);
  return { pk: pkOf(pk), sk, below, limit };
}

export class Reads {
  readonly #database: Database;
  readonly #batches = new Batches<Range, readonly Content[]>({
    run: (ranges) => this.#readAll(ranges),
    concurrency: 2,
    maxWeight: WEIGHT.statement,
  });

  constructor(database: Database) {
    this.#database = database;
  }

  range(query: Query): Promise<readonly Content[]> {
    return this.#batches.add(rangeOf(query), weightOf(query));
  }

  async scan(after: Key = { pk: "", sk: "" }): Promise<readonly Stored[]> {
    const { pk, sk } = rowKeyOf(after);
    const source = `SELECT * FROM ${this.#database.schema}.records
      WHERE (pk, sk) > (decode('${pk}', 'hex'), decode('${sk}', 'hex')) AND sk < ${SHORTCUT_KEY}
      ORDER BY pk, sk LIMIT ${ROWS_PER_SCAN}`;
    const rows = await this.#database.read(
      `SELECT encode(item, 'hex'), bytes FROM (${pageSql(source)}) r ORDER BY start`,
    );
    return rows.map(([item, bytes]) => storedOf({ item: item as Hex, bytes: Number(bytes) }));
  }

  /** Equal ranges, such as those of the consumers of one queue, are read once. */
  async #readAll(ranges: readonly Range[]): Promise<readonly PromiseFulfilledResult<readonly Content[]>[]> {
    const distinct = new Map<string, Range & { readonly found: Content[] }>();
    const results = ranges.map((range) => {
      const name = `${range.pk} ${range.sk} ${range.below} ${range.limit}`;
      const read = distinct.getOrInsertComputed(name, () => ({ ...range, found: [] }));
      return { status: "fulfilled", value: read.found } as const;
    });
    const reads = [...distinct.values()];
    const weight = reads.reduce((sum, read) => sum + weightOf(read), 0);
    const rows = await this.#database.callToRead(
      `SELECT i, start, encode(item, 'hex'), bytes, ttl FROM ${readRecords(this.#database.schema, reads)}`,
      { prepareAs: weight <= PREPARED_WEIGHT ? "read_records" : undefined },
    );
    // Sorted here, because the server would sort the records themselves, on its disk if they are large.
    for (const [i, , ...columns] of rows.toSorted((a, b) => Number(a[1]) - Number(b[1]))) {
      reads[Number(i) - 1]?.found.push(contentOf(columns));
    }
    return results;
  }
}

/** Sums up the table's capacity that one call consumed, for the `Consumed-Capacity` header. */
import type { ConsumedCapacity } from "@aws-sdk/client-dynamodb";
import { type Item, itemBytes, type Write } from "../records/write.ts";

/** One write unit covers this size. */
const UNIT_BYTES = 1024;

/** Write and read request units. Transactions and eventual reads make fractions. */
export class Receipt {
  wru = 0;
  rru = 0;
  conflicts = 0;

  add({ wru, rru, conflicts }: Receipt): void {
    this.wru += wru;
    this.rru += rru;
    this.conflicts += conflicts;
  }

  wrote(consumed: ConsumedCapacity | readonly ConsumedCapacity[] | undefined): void {
    this.wru += unitsOf(consumed);
  }

  read(consumed: ConsumedCapacity | readonly ConsumedCapacity[] | undefined): void {
    this.rru += unitsOf(consumed);
  }

  /**
   * Counts a request that failed because of a condition or a conflict. AWS bills each of its writes by the larger of the old and
   * the new record, but does not report it. `found`: the current records that the error contained; others count as small.
   */
  refused(writes: readonly Write[], found: ReadonlyMap<Write, Item | undefined>, isTransaction: boolean): void {
    this.conflicts += 1;
    for (const write of writes) {
      const wanted = write.kind === "put" ? { ...write.item, ...write.key } : {};
      const units = Math.ceil(Math.max(itemBytes(found.get(write) ?? {}), itemBytes(wanted)) / UNIT_BYTES);
      this.wru += Math.max(1, units) * (isTransaction ? 2 : 1);
    }
  }
}

const unitsOf = (consumed: ConsumedCapacity | readonly ConsumedCapacity[] | undefined): number =>
  [consumed ?? []].flat().reduce((sum, one) => sum + (one.CapacityUnits ?? 0), 0);

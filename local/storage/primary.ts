import { storeKey } from "../../shared/records/keys.ts";
import type { Store } from "../../shared/store/port.ts";
import { StartFailure } from "../start-failure.ts";

/** Throws `StartFailure` for a replica's table: direct writes to it would be lost, or separate it from its cluster. */
export async function mustBePrimary(store: Store, tableName: string): Promise<void> {
  if ((await store.read(storeKey))?.role !== "replica") return;
  throw new StartFailure(
    `the table "${tableName}" is a replica: to make it the primary, run \`npm run -s cairn -- store promote --table ${tableName}\``,
  );
}

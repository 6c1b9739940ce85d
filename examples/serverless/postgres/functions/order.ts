import type { TransactionOptions } from "cairn-client/postgres";
import { openDb } from "./db.ts";

// The shop takes orders even while Cairn is down.
const db = await openDb({ outbox: true });

/** Stores an order and asks for its payment. The caller chooses the id, so a repeated call can't order twice. */
export async function handler(
  { id, item }: { readonly id: string; readonly item: string },
  context: NonNullable<TransactionOptions["context"]>,
): Promise<void> {
  if (typeof id !== "string" || typeof item !== "string") {
    throw new TypeError('an order needs an id and an item, such as { "id": "1", "item": "coffee" }');
  }
  await db.transaction(
    async (tx) => {
      await tx.query("insert into orders (id, item) values ($1, $2)", [id, item]);
      await tx.send("payments", { order: id });
    },
    { context },
  );
}

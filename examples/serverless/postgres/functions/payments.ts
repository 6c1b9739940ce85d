import { openDb } from "./db.ts";

const db = await openDb();

/** Adding is not idempotent: a message that was handled twice would show as two payments. */
export const handler = db.handler<{ order: string }>(
  async ({ body }, tx) => {
    await tx.query("update orders set payments = payments + 1 where id = $1", [body.order]);
    await tx.send("receipts", body);
  },
  { concurrency: 10 },
);

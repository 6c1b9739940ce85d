import { openDb } from "./db.ts";

const db = await openDb();

export const handler = db.batchHandler<{ order: string }>((messages, tx) =>
  tx.query("insert into receipts (order_id) select unnest($1::text[])", [messages.map(({ body }) => body.order)]),
);

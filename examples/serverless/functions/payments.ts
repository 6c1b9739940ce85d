import { db } from "./db.ts";

/** Adding is not idempotent: a message that was handled twice would show as two payments. */
export const handler = db.handler<{ order: string }>(async ({ body }, tx) => {
  tx.update({ Key: { id: body.order }, UpdateExpression: "ADD payments :n", ExpressionAttributeValues: { ":n": 1 } });
  await tx.send("receipts", body);
});

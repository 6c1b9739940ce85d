import { db } from "./db.ts";

export const handler = db.handler<{ order: string }>(({ body }, tx) => {
  tx.update({ Key: { id: body.order }, UpdateExpression: "ADD receipts :n", ExpressionAttributeValues: { ":n": 1 } });
});

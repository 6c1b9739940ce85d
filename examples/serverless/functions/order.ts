import { db } from "./db.ts";

/** Stores an order and asks for its payment. The caller chooses the id, so a repeated call can't order twice. */
export async function handler({ id, item }: { readonly id: string; readonly item: string }): Promise<void> {
  if (typeof id !== "string" || typeof item !== "string") {
    throw new TypeError('an order needs an id and an item, such as { "id": "1", "item": "coffee" }');
  }
  const order = `order#${id}`;
  await db.transaction(async (tx) => {
    tx.put({ Item: { id: order, item }, ConditionExpression: "attribute_not_exists(id)" });
    await tx.send("payments", { order });
  });
}

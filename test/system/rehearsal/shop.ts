/** The customers and the books of the serverless example, in the stack `Shop`. */
import { paginateScan } from "@aws-sdk/client-dynamodb";
import type { Rehearsal } from "./rehearsal.ts";

export async function placeOrder(rehearsal: Rehearsal, id: number): Promise<void> {
  const order = { id: String(id), item: "coffee" };
  const invoked = await rehearsal.account.lambda.invokeQueued(rehearsal.output("Shop", "OrderFunction"), order);
  if (invoked.kind !== "returned") throw new Error(`order ${id} was not placed: ${JSON.stringify(invoked)}`);
}

/** The orders with exactly one payment and one receipt. */
export async function countFinished({ account: { state, dynamodb } }: Rehearsal): Promise<number> {
  const TableName = state.all("AWS::DynamoDB::Table").find(({ stack }) => stack === "Shop")?.ref;
  const pages = await Array.fromAsync(paginateScan({ client: dynamodb }, { TableName }));
  return pages
    .flatMap(({ Items = [] }) => Items)
    .filter(({ payments, receipts }) => payments?.N === "1" && receipts?.N === "1").length;
}

/** During `work`, Cairn refuses each job for `payments`, so that it stays in the outbox. A scheduled recovery may fail then. */
export async function withoutPayments(rehearsal: Rehearsal, work: () => Promise<void>): Promise<void> {
  const { push } = await rehearsal.call<{ push: { target: object } }>("GET /queues/payments");
  await rehearsal.call("DELETE /queues/payments");
  await work();
  await rehearsal.call("PATCH /queues/payments", { declare: true, push: { target: push.target } });
}

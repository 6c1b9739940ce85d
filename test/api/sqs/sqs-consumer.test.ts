// tags: slow not-on-postgres-store
import { Consumer, type ConsumerOptions } from "sqs-consumer";
import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { usePostgres } from "../../support/postgres.ts";
import { fifo, sqsQueue, useSqs } from "./support.ts";

const s = useSqs();
const postgres = usePostgres();

function consume(options: ConsumerOptions): { readonly processed: unknown[]; readonly errors: Error[] } {
  const [processed, errors]: [unknown[], Error[]] = [[], []];
  const consumer = Consumer.create({ sqs: s.sqs, suppressFifoWarning: true, ...options });
  consumer.on("error", (error) => errors.push(error)).on("message_processed", ({ Body }) => processed.push(Body));
  consumer.start();
  onTestFinished(() => consumer.stop({ abort: true }));
  return { processed, errors };
}

it("sqs-consumer handles a batch, and gets it again after a failure", async () => {
  const q = await sqsQueue(s, { VisibilityTimeout: "600" });
  for (const body of "abc") await q.send(body);
  let attempts = 0;
  const { processed } = consume({
    queueUrl: q.QueueUrl,
    batchSize: 10,
    terminateVisibilityTimeout: true,
    handleMessageBatch: async (messages) => (attempts++ === 0 ? Promise.reject(new Error("not yet")) : messages),
  });
  await expect.poll(() => processed).toEqual(["a", "b", "c"]);
  expect([attempts, await q.counts()]).toEqual([2, [0, 0, 0]]);
});

it("sqs-consumer deletes a message that its handler has accepted in a transaction", async () => {
  const q = await sqsQueue(s, fifo);
  const db = await withPostgres(new Cairn({ url: s.url }), postgres.pool);
  onTestFinished(() => db.stop());
  await postgres.pool.query("create table handled (body text)");
  for (const body of "ab") await q.send(body, { MessageGroupId: "g" });
  const seen = consume({
    queueUrl: q.QueueUrl,
    handleMessage: (message) =>
      db.transaction(async (tx) => {
        await tx.query("insert into handled values ($1)", [message.Body]);
        await tx.accept({ deliveryId: message.ReceiptHandle ?? "" });
        return message;
      }),
  });
  await expect.poll(() => seen).toEqual({ processed: ["a", "b"], errors: [] });
  expect((await postgres.pool.query("select body from handled")).rows).toEqual([{ body: "a" }, { body: "b" }]);
  await expect.poll(q.counts).toEqual([0, 0, 0]);
});

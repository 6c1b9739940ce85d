import { TransactionCanceledException } from "@aws-sdk/client-dynamodb";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { settleMatching } from "../../../shared/broker/messages/dead-letters.ts";
import { enqueue } from "../../../shared/broker/queues/append/enqueue.ts";
import { buildEnqueueAnswer } from "../../../shared/domain/enqueue.ts";
import { declared, messageOf, put } from "../../support/steps/messages.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable("dynamodb");

/** More conflicts than a fixed number of attempts would survive. */
const CONFLICTS = 30;

beforeEach(() => {
  vi.spyOn(Math, "random").mockReturnValue(0);
});

afterEach(() => {
  vi.restoreAllMocks();
});

/** Makes transactions of so many records fail at the last one, as if it had changed since it was read. */
const failAtLast = (records: number): void => {
  let conflicts = 0;
  table.around(async (command, send) => {
    if (command !== "TransactWriteItems" || conflicts === CONFLICTS) return send();
    conflicts += 1;
    throw new TransactionCanceledException({
      message: "cancelled",
      CancellationReasons: Array.from({ length: records }, (_, i) => ({
        Code: i === records - 1 ? "ConditionalCheckFailed" : "None",
      })),
      $metadata: {},
    });
  });
};

it("an enqueue retries conflicts over capacity until its call runs out of time", async () => {
  const call = table.call();
  const queue = await declared(call, { maxMessages: 1 });
  const messages = [messageOf("a")];
  const targets = [{ queue, messages }];
  failAtLast(2);
  const answer = await enqueue(call, targets, undefined, (results) => buildEnqueueAnswer(messages, results, true));
  expect(answer).toMatchObject({ completed: true });
});

it("dead-lettering retries them too", async () => {
  const call = table.call();
  const deadLetterQueue = await declared(call, { maxMessages: 1 });
  const queue = await declared(call, { deadLetterQueue: deadLetterQueue.name });
  const run = await put(call, queue, ["a"]);
  failAtLast(3);
  const choice = { settled: [0], dead: [{ index: 0, reason: "rejected" }], dropped: 0 } as const;
  expect(await settleMatching(call, queue, run, () => choice)).toBe(choice);
});

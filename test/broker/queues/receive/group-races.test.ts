/** DynamoDB cancels a lease while another transaction writes the record of its group. It may cancel both. */
import { TransactionCanceledException } from "@aws-sdk/client-dynamodb";
import { expect, it } from "vitest";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { MANY_PASSED } from "../../../../shared/domain/pick-list.ts";
import type { Queue } from "../../../../shared/domain/queue.ts";
import { answered } from "../../../support/steps/branches.ts";
import { shareList } from "../../../support/steps/crowd.ts";
import { declared, messageOf, put } from "../../../support/steps/messages.ts";
import { answerLost, useTable } from "../../../support/tables/table.ts";
import { bodiesOf, nobody } from "../../messages/backlog/outlines/scene.ts";

const table = useTable("dynamodb");

const groupOfThree = async (): Promise<Queue> => {
  const queue = await declared(table.call());
  for (const body of ["1", "2", "3"]) await put(table.call(), queue, [messageOf(body, { group: "g" })]);
  return queue;
};

const take = async ({ name }: Queue, waitSeconds = 0): Promise<readonly string[]> => {
  const call = { queue: name, maxMessages: 1, waitSeconds, settle: "explicit", ...nobody } as const;
  return bodiesOf(answered(await acquire(table.call(), call)));
};

type Fault = (send: () => Promise<unknown>) => Promise<unknown>;

const cancelled: Fault = () => {
  const CancellationReasons = [{ Code: "TransactionConflict" }, { Code: "TransactionConflict" }];
  return Promise.reject(new TransactionCanceledException({ message: "cancelled", CancellationReasons, $metadata: {} }));
};

const lost: Fault = (send) => send().then(() => Promise.reject(answerLost()));

/** The next attempts of transactions meet these faults. Counts all attempts. */
const strike = (...faults: readonly Fault[]): { readonly attempts: number } => {
  const counted = { attempts: 0 };
  table.around((operation, send) => {
    const fault = operation === "TransactWriteItems" ? faults[counted.attempts++] : undefined;
    return fault === undefined ? send() : fault(send);
  });
  return counted;
};

it("a cancelled lease is not repeated, and its call takes no later message of the group", async () => {
  const queue = await groupOfThree();
  const counted = strike(cancelled);

  expect(await take(queue)).toEqual([]);
  expect(counted.attempts).toBe(1);
});

it.each([0, 5])("if both racers were cancelled, the next poll gets the message; waiting %i s", async (waitSeconds) => {
  const queue = await groupOfThree();
  const counted = strike(cancelled, cancelled);
  expect(await take(queue)).toEqual([]);

  const polled = await take(queue, waitSeconds);

  expect(waitSeconds === 0 ? [...polled, ...(await take(queue))] : polled).toEqual(["1"]);
  expect(counted.attempts).toBe(3);
});

it("the lease of a pick is repeated, because no other consumer would look there", async () => {
  const queue = await groupOfThree();
  // Fewer messages get no picks.
  for (const group of "abcdefhij") await put(table.call(), queue, [messageOf(group, { group })]);
  const { store, now } = table.call();
  await shareList(store, queue.name, now, MANY_PASSED);
  strike(cancelled);

  expect(await take(queue)).toEqual(["1"]);
});

it("a conflict after a lost answer is no failure, because the lease may have succeeded", async () => {
  const queue = await groupOfThree();
  const counted = strike(lost, cancelled);

  expect(await take(queue)).toEqual(["1"]);
  expect(counted.attempts).toBe(3);
});

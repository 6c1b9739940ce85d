/** Which branches fit one pack. */
import { expect, it } from "vitest";
import type { MessageInput } from "../../../client/src/api.ts";
import { newGtrid, type Work } from "../../../client/src/coordinator/branch.ts";
import { Packer } from "../../../client/src/coordinator/packer.ts";
import { Connection } from "../../../client/src/http/connection.ts";
import { keepResult } from "../../../client/src/results.ts";
import { LANES_PER_QUEUE, MESSAGES_PER_RECORD, RECORDS_PER_PACK } from "../../../client/src/sending/limits.ts";
import { laneIdsOf } from "../../../shared/domain/lanes.ts";
import { MESSAGES_PER_BATCH, RECORDS_OF_OPERATIONS } from "../../../shared/domain/limits.ts";

type Fields = Partial<MessageInput> & { readonly queue?: string };

const workOf = (...all: readonly Fields[]): Work => ({
  accepted: [],
  sent: all.map(({ queue = "q", ...fields }) => ({ target: { queue }, message: { body: "", ...fields } })),
});

const withResult = (deliveryId: string) => {
  const { signal } = new AbortController();
  keepResult(signal, deliveryId);
  return { deliveryId, queue: "in", signal };
};

/** It makes no call. */
const packerFor = (): Packer =>
  new Packer(new Connection({ url: "http://cairn.invalid" }), new AbortController().signal);

/** The numbers of the works that share the pack. */
const chosenOf = (works: readonly Work[]): readonly number[] =>
  packerFor()
    .choose(works.map((work, number) => ({ gtrid: newGtrid("aa"), work, number })))
    .map(({ number }) => number);

it.each([{ priority: 0 }, { tenant: "t" }, { tenant: "t", maxPerTenant: 1 }])("takes %o", (fields) =>
  expect(packerFor().takes(workOf({}, fields))).toBe(true),
);

it.each([{ group: "g" }, { key: "k" }])("takes no %o, which must keep its order", (fields) =>
  expect(packerFor().takes(workOf({}, fields))).toBe(false),
);

it.each<[string, (part: number) => Work, number]>([
  ["plain messages", () => workOf(...Array(20).fill({})), 25],
  ["priorities", () => workOf(...Array.from({ length: 10 }, (_, priority) => ({ priority }))), 25],
  ["four tenants", (i) => workOf(...[..."abcd"].map((name) => ({ tenant: name + i }))), 22],
  [
    "two tenants, and an accept with a result",
    (i) => ({ ...workOf({ tenant: `a${i}` }, { tenant: `b${i}` }), accepted: [withResult(`${i}`)] }),
    22,
  ],
  ["queues of their own", (i) => workOf({ queue: `a${i}` }, { queue: `b${i}` }), 22],
])("chooses no more parts than one table transaction can commit: %s", (_, work, count) => {
  expect(chosenOf(Array.from({ length: 25 }, (_, i) => work(i)))).toHaveLength(count);
});

it("counts with the service's limits", () => {
  expect([RECORDS_PER_PACK, MESSAGES_PER_RECORD, LANES_PER_QUEUE]).toEqual([
    RECORDS_OF_OPERATIONS,
    MESSAGES_PER_BATCH,
    laneIdsOf({ priorities: 4 }).length,
  ]);
});

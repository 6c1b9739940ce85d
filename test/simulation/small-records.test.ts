// tags: slow
import { TransactionCanceledException } from "@aws-sdk/client-dynamodb";
import { describe, expect, it } from "vitest";
import { SMALL_RECORDS_MS } from "../../shared/domain/limits.ts";
import { clientOf } from "../support/http/client.ts";
import type { MessageInput, QueueSettings } from "../support/http/shapes.ts";
import { markCollided } from "../support/steps/crowd.ts";
import { drain, expectOk, take } from "../support/steps/moves.ts";
import { deduplicated, messages } from "./scenarios/scenes.ts";
import { type Fault, faults } from "./scheduler/faults.ts";
import { newWorld, Process } from "./scheduler/process.ts";
import { oldestFirst, Scheduler } from "./scheduler/scheduler.ts";

const conflictOnBatches: Fault = {
  appliesTo: () => true,
  attempt: async ({ input }) => {
    const { TransactItems = [] } = input;
    const CancellationReasons = TransactItems.map(({ Update }) => ({
      Code: JSON.stringify(Update?.Key ?? {}).includes("M#") ? "TransactionConflict" : "None",
    }));
    throw new TransactionCanceledException({ message: "", CancellationReasons, $metadata: { httpStatusCode: 400 } });
  },
};

const open = async (scheduler: Scheduler, settings: QueueSettings) => {
  const world = await newWorld(scheduler);
  const process = new Process(world);
  const c = clientOf(process.fetch);
  for (const queue of ["q", "other"]) expectOk(await c.declare(queue, settings), 201);
  let xids = 0;
  const prepare = async (work: object): Promise<string> => {
    const xid = `1.${String(++xids).padStart(4, "0")}.`;
    expectOk(await c.call("POST", `/dtx/${xid}/prepare`, { body: work }));
    return xid;
  };
  const recordsOf = (queue: string): number =>
    world.table.rows().filter(({ pk, sk }) => pk.startsWith(`QUEUE#${queue}#`) && sk.startsWith("M#")).length;
  const send = async (sent: readonly MessageInput[]) => expectOk(await c.enqueue("q", sent), 201);
  return {
    c,
    scheduler,
    prepare,
    recordsOf,
    send,
    transact: async (sent: readonly MessageInput[]) =>
      expectOk(await c.commit(await prepare({ enqueue: [{ queue: "q", messages: sent }] }))),
    mark: (queue = "q") =>
      process.run((service) =>
        markCollided(
          service.openCall(() => 30_000),
          queue,
        ),
      ),
    /** Branches hold so many messages each of one record. The commit of the first is cancelled once. */
    async collide(sizes: readonly number[], { conflicts = 1, faultOfMark = undefined as Fault | undefined } = {}) {
      await send(messages(100));
      const xids = [];
      for (const size of sizes)
        xids.push(await prepare({ accept: (await take(c, "q", size)).map(({ deliveryId }) => deliveryId) }));
      let left = conflicts;
      scheduler.strategy = ([step]) => {
        if (step?.operation === "TransactWriteItems" && left-- > 0) return { step, fault: conflictOnBatches };
        const isMark = step?.operation === "UpdateItem" && JSON.stringify(step.input).includes("SETTINGS");
        return step && { step, fault: isMark ? faultOfMark : undefined };
      };
      expectOk(await c.commit(xids[0] ?? ""));
      scheduler.strategy = oldestFirst;
    },
    async recordsOfTen(): Promise<number> {
      const before = recordsOf("q");
      await send(messages(10));
      return recordsOf("q") - before;
    },
  };
};

const run = (test: (stage: Awaited<ReturnType<typeof open>>) => Promise<void>, settings: QueueSettings = {}) => {
  const scheduler = new Scheduler(1);
  return scheduler.run(async () => test(await open(scheduler, settings)));
};

const singles = (count: number): readonly number[] => Array(count).fill(1);

describe("consumers of one record", () => {
  it("get small records for an hour, if four hold one message each and a commit is cancelled", () =>
    run(async ({ collide, recordsOfTen, scheduler }) => {
      await collide(singles(4));
      scheduler.nowMs += SMALL_RECORDS_MS - 60_000;
      expect(await recordsOfTen()).toBe(10);
      scheduler.nowMs += 60_000;
      expect(await recordsOfTen()).toBe(1);
    }));

  it.each<[string, readonly number[], object?, QueueSettings?]>([
    ["are few", singles(3)],
    ["don't cancel each other", singles(4), { conflicts: 0 }],
    ["accept batches", [5, 5, 5, 5]],
    ["accept batches, and one message at either end", [1, 5, 5, 5, 1]],
    ["use a queue with a limit", singles(4), {}, { maxMessages: 1_000 }],
    ["can't store the mark, and commit all the same", singles(4), { faultOfMark: faults["5xx every time"] }],
  ])("keep large records if they %s", (_, sizes, options = {}, settings = {}) =>
    run(async ({ collide, recordsOfTen }) => {
      await collide(sizes, options);
      expect(await recordsOfTen()).toBe(1);
    }, settings),
  );
});

describe.each([
  ["send", 92],
  ["transact", 90],
] as const)("on a marked queue, %s", (how, room) => {
  const alternating = (count: number) => messages(count, {}, "g").map((one, i) => ({ ...one, group: `${i % 2}` }));

  it.each<[string, readonly MessageInput[], number]>([
    ["gives each message a record", messages(20), 20],
    ["uses the room of its transaction", messages(100), room],
    ["keeps a group together", [...messages(5), ...messages(5, { group: "a" }, "g")], 6],
    ["leaves room for deduplication ids", deduplicated(messages(100), 60), room - 60],
    ["takes work that fills its transaction", [...alternating(room - 1), ...messages(50)], room],
  ])("%s", (_, sent, records) =>
    run(async (stage) => {
      await stage.mark();
      await stage[how](sent);
      expect(stage.recordsOf("q")).toBe(records);
      const bodies = (await drain(stage.c, "q")).map(({ body }) => body);
      const ungrouped = (all: readonly string[]) => all.filter((body) => body.startsWith("m"));
      expect(bodies.toSorted()).toEqual(sent.map(({ body }) => body).toSorted());
      expect(ungrouped(bodies)).toEqual(ungrouped(sent.map(({ body }) => body)));
    }),
  );
});

it.each([
  [["q"], 37, 1],
  [["q", "other"], 19, 19],
])("the marked queues %j share the room that accepts leave", (marked, ofQ, ofOther) =>
  run(async ({ c, mark, prepare, recordsOf }) => {
    expectOk(await c.declare("in", {}), 201);
    for (const one of messages(50)) expectOk(await c.enqueue("in", [one]), 201);
    for (const queue of marked) await mark(queue);
    const accept = (await take(c, "in", 50)).map(({ deliveryId }) => deliveryId);
    const enqueue = ["q", "other"].map((queue) => ({ queue, messages: messages(100) }));
    expectOk(await c.commit(await prepare({ accept, enqueue })));
    expect(["in", "q", "other"].map(recordsOf)).toEqual([0, ofQ, ofOther]);
  }),
);

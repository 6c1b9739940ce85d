// tags: slow
/** A new reason to wait is one entry in the list of rules. These tests add one, and change nothing else. */
import { describe, expect, it, onTestFinished } from "vitest";
import { startCairn } from "../../../../local/index.ts";
import { dispatch } from "../../../../shared/broker/push/dispatch.ts";
import { nextDue } from "../../../../shared/broker/push/next-due.ts";
import { explainWait, waitReasons } from "../../../../shared/broker/queues/inspect/explain-wait.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { RULES, type Rule } from "../../../../shared/broker/queues/search/waits.ts";
import type { Delivered } from "../../../../shared/domain/delivery.ts";
import type { Properties } from "../../../../shared/domain/message.ts";
import type { MessageBatch } from "../../../../shared/domain/message-batch.ts";
import { type Queue, wireSequence } from "../../../../shared/domain/queue.ts";
import type { Targets } from "../../../../shared/transport/port.ts";
import { answered } from "../../../support/steps/branches.ts";
import { shareList } from "../../../support/steps/crowd.ts";
import { declared, messageOf, put } from "../../../support/steps/messages.ts";
import { useTable } from "../../../support/tables/table.ts";
import { callCairn } from "../../../system/cli/cairn.ts";

const table = useTable();
const EMBARGO_MS = 600_000;
const HELD = "held";

/** Holds a message back for ten minutes if its body is as long as `HELD`. A batch knows the sizes of its bodies. */
const embargo: Rule = {
  reason: "embargo",
  check: ({ batch }, { now }) => {
    const untilMs = batch.createdAtMs + EMBARGO_MS;
    return batch.sizes[0] === HELD.length && untilMs > now() ? { untilMs } : undefined;
  },
};

const addRule = (rule: Rule): void => {
  const rules = RULES as Rule[];
  rules.splice(-1, 0, rule);
  onTestFinished(() => void rules.splice(rules.indexOf(rule), 1));
};

/** Each message gets a batch of its own. */
const send = async (queue: Queue, bodies: readonly string[], properties: Partial<Properties> = {}) => {
  const batches: MessageBatch[] = [];
  for (const body of bodies) batches.push(await put(table.call(), queue, [messageOf(body, properties)]));
  return batches;
};

const bodiesOf = (all: readonly Delivered[]) => all.map(({ message }) => Buffer.from(message.body).toString());

const receive = async ({ name }: Queue, maxMessages = 10) => {
  const wanted = { queue: name, maxMessages, maxPerGroup: 10, waitSeconds: 0, settle: "explicit" } as const;
  return bodiesOf(answered(await acquire(table.call(), { ...wanted, session: undefined, xid: undefined })));
};

const why = async (queue: Queue, batch?: MessageBatch) =>
  answered(await explainWait(table.call(), queue.name, batch ? wireSequence(queue, batch.key, 0) : "")).reasons;

describe.each<[string, Rule]>([
  ["that declares nothing", embargo],
  ["that pick lists ask", { ...embargo, isForLists: true }],
])("a rule %s", (_, rule) => {
  it("holds a message back from receives until its wait ends", async () => {
    addRule(rule);
    const queue = await declared(table.call(), { leaseSeconds: 3_600 });
    await send(queue, ["a", HELD, "b", "c"]);
    expect(await receive(queue)).toEqual(["a", "b", "c"]);
    table.wait(EMBARGO_MS - 1);
    expect(await receive(queue)).toEqual([]);
    table.wait(1);
    expect(await receive(queue)).toEqual([HELD]);
  });

  it("ends a group's series before the held message", async () => {
    addRule(rule);
    const queue = await declared(table.call(), { maxPerGroup: 10 });
    await send(queue, ["a", "b", HELD, "c"], { group: "g" });
    expect(await receive(queue)).toEqual(["a", "b"]);
  });

  it("lets no message of a group pass the held one", async () => {
    addRule(rule);
    const queue = await declared(table.call(), { maxPerGroup: 10 });
    const [first, second] = await send(queue, [HELD, "a"], { group: "g" });
    expect(await receive(queue)).toEqual([]);
    expect(await why(queue, first)).toEqual([{ reason: "embargo", untilMs: table.call().now() + EMBARGO_MS }]);
    expect(await why(queue, second)).toMatchObject([{ reason: "group", name: "g" }]);
    table.wait(EMBARGO_MS);
    expect(await receive(queue)).toEqual([HELD, "a"]);
  });

  it("holds a message back from push, whose dispatcher knows when it is due", async () => {
    addRule(rule);
    const push = { target: { function: "f" }, concurrency: 1, batchSize: 1, timeoutSeconds: 30, paused: false };
    const queue = await declared(table.call(), { push });
    const dueMs = table.call().now() + EMBARGO_MS;
    await send(queue, [HELD, "a"]);
    const pushed: string[] = [];
    const call: Targets["call"] = async (_, messages) => {
      pushed.push(...bodiesOf(messages));
      return messages.map(() => ({ kind: "accepted" }));
    };
    const open = () => ({
      ...table.call(),
      toRing: new Set<string>(),
      drain: async () => {},
      waitForReplicas: async () => {},
    });
    const targets = { call, check: async () => undefined };
    const pushAll = () => dispatch({ open, remainingMs: () => 900_000, targets }, queue.name);

    await pushAll();
    expect(pushed).toEqual(["a"]);
    table.wait(EMBARGO_MS - 1_000);
    expect(await nextDue(table.call(), queue.name)).toBe(dueMs);
    table.wait(1_000);
    await pushAll();
    expect(pushed).toEqual(["a", HELD]);
  });

  it("lets a receive find a free job behind many held ones with few calls to the table, with or without a pick list", async () => {
    addRule(rule);
    const queue = await declared(table.call(), { leaseSeconds: 3_600 });
    await send(queue, [...Array(1_500).fill(HELD), "a", "b"]);
    let calls = 0;
    table.around((_, next) => {
      calls++;
      return next();
    });
    const callsToGet = async (body: string) => {
      calls = 0;
      expect(await receive(queue, 1)).toEqual([body]);
      return calls;
    };
    const alone = await callsToGet("a");
    await shareList(table.call().store, queue.name, table.call().now, 0);
    const inCrowd = await callsToGet("b");
    // A query reads up to 100 batches.
    expect(Math.max(alone, inCrowd)).toBeLessThan(30);
  });
});

it("a rule chooses what `why` says about it, and the API's description lists it", async () => {
  addRule({ ...embargo, details: ({ correlationId }) => ({ name: correlationId }) });
  const queue = await declared(table.call());
  const [held, free] = await send(queue, [HELD, "a"], { correlationId: "press" });
  expect(await why(queue, held)).toEqual([{ reason: "embargo", name: "press" }]);
  expect(await why(queue, free)).toEqual([]);
  expect(waitReasons()).toContain("embargo");
});

it("`cairn why` shows a reason that it has no sentence for", async () => {
  addRule(embargo);
  const { url, stop } = await startCairn();
  onTestFinished(stop);
  const cairn = (...args: string[]) => callCairn(args, { CAIRN_URL: url });
  await cairn("create", "news");
  await cairn("send", "news", HELD, "--message-key=k");
  expect((await cairn("why", "news", "--message-key=k")).out).toMatch(
    /Its reason to wait is "embargo", which ends in \d+ /,
  );
});

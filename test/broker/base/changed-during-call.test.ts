/** What a call has read at its beginning no longer holds when it acts. */
import { expect, it } from "vitest";
import { commitBranch, rollbackBranch, startBranch } from "../../../shared/broker/dtx/verbs.ts";
import { doWork } from "../../../shared/broker/dtx/work/one-call-work.ts";
import { bind } from "../../../shared/broker/exchanges/exchanges.ts";
import { deleteQueue } from "../../../shared/broker/queues/queues.ts";
import { acquire } from "../../../shared/broker/queues/receive/acquire.ts";
import { detachSession } from "../../../shared/broker/sessions/sessions.ts";
import { putDelivered } from "../../../shared/records/group.ts";
import { batchPk } from "../../../shared/records/keys.ts";
import {
  accepted,
  answered,
  attachedSession,
  ended,
  enlisted,
  freshXid,
  prepared,
  started,
} from "../../support/steps/branches.ts";
import { counts, declared, messageOf, put, take } from "../../support/steps/messages.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable();

const one = {
  maxMessages: 1,
  waitSeconds: 0,
  leaseSeconds: undefined,
  settle: "explicit",
  session: undefined,
  xid: undefined,
} as const;

/** Runs `change` once, just before the first call of this operation. */
const before = (wanted: string, change: () => Promise<unknown>): void => {
  let isChanged = false;
  table.around(async (operation, send) => {
    if (operation === wanted && !isChanged) {
      isChanged = true;
      await change();
    }
    return send();
  });
};

it("a commit does not answer with the outcome of another branch that has used the xid since", async () => {
  const call = table.call();
  const queue = await declared(call);
  const session = await attachedSession(call);
  const xid = await started(call, session);
  await enlisted(call, session, xid, queue.name, ["a"]);
  await prepared(call, session, xid);
  before("TransactWriteItems", async () => {
    answered(await rollbackBranch(call, xid, session));
    answered(await startBranch(call, xid, session, { join: false, resume: false, timeoutSeconds: 60 }));
    await ended(call, session, xid);
    answered(await commitBranch(call, xid, session, true));
  });
  expect(await commitBranch(table.call(), xid, session, false)).toMatchObject({ refusal: "unavailable" });
});

it("an acquire in a branch takes no message that comes after the branch has ended", async () => {
  const call = table.call();
  const queue = await declared(call);
  const session = await attachedSession(call);
  const xid = await started(call, session);
  const waiting = acquire(table.call(), { queue: queue.name, ...one, waitSeconds: 20, session, xid });
  // The call finds the queue empty, and waits.
  await new Promise<void>((resolve) => {
    table.around(async (operation, send) => {
      const answer = await send();
      if (operation === "Query") resolve();
      return answer;
    });
  });
  await ended(call, session, xid);
  await put(call, queue, ["a"]);
  expect(await waiting).toMatchObject({ refusal: "illegal-state" });
  expect(await counts(call, queue)).toMatchObject({ available: 1 });
});

it("an acquire that dead-letters a message gives up its group when another consumer gets a message of it first", async () => {
  const call = table.call();
  const deadLetterQueue = await declared(call);
  const queue = await declared(call, { deadLetterQueue: deadLetterQueue.name });
  const group = "g";
  const { key } = await put(call, queue, [messageOf("expired", { group, ttlSeconds: 1 }), messageOf("a", { group })]);
  table.wait(2_000);
  before("TransactWriteItems", () =>
    call.store.commit([putDelivered(queue, group, undefined, [{ batch: key, index: 1 }], call.now() + 30_000)]),
  );
  expect(await acquire(table.call(), { queue: queue.name, ...one })).toEqual([]);
});

it("a message that is stored late waits while a branch holds a later one of its group", async () => {
  const call = table.call();
  const queue = await declared(call);
  const session = await attachedSession(call);
  const xid = await started(call, session);
  before("TransactWriteItems", async () => {
    await put(call, queue, [messageOf("second", { group: "g" })]);
    const delivered = answered(await acquire(call, { queue: queue.name, ...one }));
    const deliveries = delivered.map(({ batch, index, lease }) => ({ batch, index, token: lease?.token ?? "" }));
    await accepted(call, session, xid, deliveries);
  });
  await put(call, queue, [messageOf("first", { group: "g" })]);
  expect(await acquire(table.call(), { queue: queue.name, ...one })).toEqual([]);
});

it("a commit in one call is refused when a branch with its xid starts at that moment", async () => {
  const call = table.call();
  const [session, xid] = [await attachedSession(call), freshXid()];
  const queue = await declared(call);
  const deliveries = await take(call, await put(call, queue, ["a"]));
  const work = { deliveries, route: async () => ({ messages: [], targets: [] }), hash: "work" };
  before("TransactWriteItems", () =>
    startBranch(call, xid, session, { join: false, resume: false, timeoutSeconds: 60 }),
  );
  expect(await doWork(call, "commit", xid, work)).toMatchObject({ refusal: "not-allowed" });
  expect(await counts(call, queue)).toMatchObject({ leased: 1 });
});

it("a commit in one call sends once when its repetition overtakes it", async () => {
  const call = table.call();
  const [queue, xid, messages] = [await declared(call), freshXid(), [messageOf("a")]];
  const work = { deliveries: [], route: async () => ({ messages, targets: [{ queue, messages }] }), hash: "work" };
  before("TransactWriteItems", () => doWork(table.call(), "commit", xid, work));
  expect(await doWork(call, "commit", xid, work)).toEqual({ xa: "XA_OK", remembered: true });
  expect(await counts(call, queue)).toMatchObject({ available: 1 });
});

it("a join is refused when its session is detached at that moment", async () => {
  const call = table.call();
  const xid = await started(call, await attachedSession(call));
  const session = await attachedSession(call);
  const commit = call.store.commit.bind(call.store);
  call.store.commit = (writes) => detachSession(table.call(), session.name, session.epoch).then(() => commit(writes));
  expect(await startBranch(call, xid, session, { join: true, resume: false, timeoutSeconds: 60 })).toMatchObject({
    refusal: "session-fenced",
  });
});

it("a queue that was to be deleted only if it is unused stays when it is bound at that moment", async () => {
  const call = table.call();
  const queue = await declared(call);
  before("TransactWriteItems", () => bind(call, { exchange: "amq.direct", queue: queue.name, key: "k" }, {}));
  expect(await deleteQueue(table.call(), queue.name, { ifEmpty: false, ifUnused: true })).toMatchObject({
    refusal: "precondition-failed",
  });
});

it.each([1, 2, 3])(
  "a queue that was to be deleted only if it is empty stays when a message is stored after read %i of its messages",
  async (reads) => {
    const [call, deleter] = [table.call(), table.call()];
    const queue = await declared(call);
    const mayStore = Promise.withResolvers<void>();
    const query = deleter.store.query.bind(deleter.store);
    let left = reads;
    deleter.store.query = async (wanted) => {
      const page = await query(wanted);
      if (wanted.pk === batchPk({ ...queue, partition: 0 }) && --left === 0) {
        mayStore.resolve();
        await putting;
      }
      return page;
    };
    let deleting: Promise<unknown> | undefined;
    before("TransactWriteItems", () => {
      deleting = deleteQueue(deleter, queue.name, { ifEmpty: true, ifUnused: false });
      return Promise.race([deleting, mayStore.promise]);
    });
    const putting = put(call, queue, ["a"]);
    await putting;
    expect(await deleting).toMatchObject({ refusal: "precondition-failed" });
  },
);

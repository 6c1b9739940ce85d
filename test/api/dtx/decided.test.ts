// tags: slow needs-time nightly-on-dynamodb
import { beforeAll, describe, expect, it } from "vitest";
import type { Client } from "../../support/http/client.ts";
import { type SdkCall, useInProcessService } from "../../support/in-process.ts";
import {
  type Applied,
  appliedOf,
  expectDelivered,
  expectOutcome,
  type Finish,
  finishBranch,
  type LargeBranch,
  largeBranch,
  SMALLEST_LARGE,
} from "../../support/steps/large-branch.ts";
import { expectOk, expectOther, expectRefused, expectXa, newSession, stateOf } from "../../support/steps/moves.ts";

const service = useInProcessService("files");

const opposite = { commit: "rollback", rollback: "commit" } as const;
const remembered = { commit: "committed", rollback: "rolled-back" } as const;

/** What can be seen when so many writes of the verb were made and the next one waits. */
interface Sight {
  readonly writes: number;
  readonly state: string;
  readonly applied: Applied;
}

/** By verb: the branch after each write, from none to all of them. */
const sights: Record<Finish, Sight[]> = { commit: [], rollback: [] };

beforeAll(async () => {
  for (const finish of ["commit", "rollback"] as const) sights[finish] = await watch(finish);
});

/** Gives the verb, and lets its writes pass one by one. `before` runs before each, with the number of those that have passed. */
async function stepThrough(branch: LargeBranch, finish: Finish, before: (writes: number) => Promise<void>) {
  const one = await service.process("one");
  let [writes, last] = [0, Promise.resolve({})];
  one.onCall = (call, next) => {
    if (!isWrite(call)) return next();
    const inTurn = () => before(writes++).then(next);
    last = last.then(inTurn, inTurn);
    return last;
  };
  return branch.c[finish](branch.xid);
}

const isWrite = ({ operation }: SdkCall): boolean => /^(Put|Update|Delete|TransactWrite)Item/.test(operation);

const newBranch = async (): Promise<LargeBranch> => largeBranch((await service.process("one")).client, SMALLEST_LARGE);

async function watch(finish: Finish): Promise<Sight[]> {
  const branch = await newBranch();
  const seen: Sight[] = [];
  const look = async (writes: number) => {
    seen.push({ writes, state: await stateOf(branch.c, branch.xid), applied: await appliedOf(branch, finish) });
  };
  expectXa(await stepThrough(branch, finish, look), "XA_OK");
  await service.crash();
  await look(seen.length);
  return seen;
}

/** The first moment at which the decision is recorded and applied on so much of the branch. */
function moment(finish: Finish, applied: Applied): Sight {
  const recorded = sights[finish].filter((sight) => sight.state === "deciding" || sight.state === remembered[finish]);
  const found = recorded.find((sight) => sight.applied === applied);
  if (found === undefined) throw new Error(`no such moment among ${JSON.stringify(sights[finish])}`);
  return found;
}

/** A large branch whose verb was stopped at that moment; the service still answers, but writes nothing. */
async function stoppedAt(finish: Finish, applied: Applied): Promise<LargeBranch> {
  const branch = await newBranch();
  await new Promise((stop, fail) => {
    const { writes } = moment(finish, applied);
    stepThrough(branch, finish, async (n) => (n === writes ? new Promise(stop) : undefined)).then(stop, fail);
  });
  expect(await appliedOf(branch, finish)).toBe(applied);
  return branch;
}

async function recoverEverything(c: Client): Promise<void> {
  let cursor: string | undefined;
  do cursor = expectOk(await c.recovery(cursor)).cursor;
  while (cursor !== undefined);
}

/** The opposite verb is told the outcome, whether it is applied everywhere or not. */
async function expectOpposite(c: Client, xid: string, finish: Finish): Promise<void> {
  const xa = finish === "rollback" ? "XA_RBROLLBACK" : undefined;
  expectOther(await c[opposite[finish]](xid), remembered[finish], xa);
}

describe("a decision that was recorded and not applied everywhere", () => {
  it("is seen as deciding between the first and the last write", () => {
    for (const finish of ["commit", "rollback"] as const) {
      const states = sights[finish].map((sight) => sight.state);
      expect(states.filter((state, n) => state !== states[n - 1])).toEqual([
        "prepared",
        "deciding",
        remembered[finish],
      ]);
      const before = sights[finish].filter((sight) => sight.state === "prepared");
      expect(before.every((sight) => sight.applied === "none")).toBe(true);
    }
  });

  const rows = (["commit", "rollback"] as const).flatMap((finish, f) =>
    (["none", "some", "all"] as const).map((applied, a) => ({ id: `2PC-${14 + 3 * f + a}`, finish, applied })),
  );
  it.each(rows)("$id: $finish, applied on $applied of the records, stopped, recovered", async ({ finish, applied }) => {
    const branch = await stoppedAt(finish, applied);
    const { c, xid } = branch;
    await service.crash();
    expect((await c.recover()).map((found) => found.xid)).not.toContain(xid);
    await expectOpposite(c, xid, finish);
    await recoverEverything(c);
    expect(await stateOf(c, xid)).toBe(remembered[finish]);
    await expectOutcome(branch, finish);
    await recoverEverything(c);
    await Promise.all([recoverEverything(c), recoverEverything(c)]);
    expect(expectOk(await c[finish](xid))).toMatchObject({ xa: "XA_OK", remembered: true });
    await expectOpposite(c, xid, finish);
    expect((await c.recover()).map((found) => found.xid)).not.toContain(xid);
    await expectDelivered(branch, finish);
  });

  it.each(["commit", "rollback"] as const)("the branch of a %s refuses everything but its own verb", async (finish) => {
    const other = await newSession((await service.process("one")).client);
    const branch = await stoppedAt(finish, "some");
    const { c, xid } = branch;
    await service.crash();
    const answers = [
      await c.prepare(xid),
      await c.forget(xid),
      await c.heuristic(xid, finish),
      await c.setTimeout(xid, 10),
      await other.end(xid),
    ];
    for (const answer of answers) expectRefused(answer, "illegal-state");
    await expectOpposite(c, xid, finish);
    expectRefused(await other.start(xid), "not-allowed");
    expect(await stateOf(c, xid)).toBe("deciding");
    await finishBranch(branch, finish);
    await expectDelivered(branch, finish);
  });
});

// tags: slow
import { beforeAll, describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import type { Client } from "../../support/http/client.ts";
import { newXid } from "../../support/names.ts";
import {
  availableOn,
  endAndPrepare,
  expectOk,
  expectOther,
  expectRefused,
  expectXa,
  newQueue,
  stateOf,
} from "../../support/steps/moves.ts";
import { expectBack, expectMoved, type Swapped, swapped } from "../../support/steps/swapped.ts";

const service = useApi();

const outcomes = {
  commit: { state: "heuristically-committed", xa: "XA_HEURCOM", available: [0, 1], expectEffect: expectMoved },
  rollback: { state: "heuristically-rolled-back", xa: "XA_HEURRB", available: [1, 0], expectEffect: expectBack },
} as const;

type Outcome = keyof typeof outcomes;

const rows = [
  ["commit", "commit"],
  ["commit", "rollback"],
  ["commit", "forget"],
  ["rollback", "commit"],
  ["rollback", "rollback"],
  ["rollback", "forget"],
] as const;

/** A prepared swap that an operator has decided; the effect is there at once. */
async function decided(outcome: Outcome): Promise<Swapped> {
  const branch = await swapped(service.client);
  const { state, available } = outcomes[outcome];
  await endAndPrepare(branch.s1, branch.xid);
  const reason = "the transaction manager is gone";
  expect(expectOk(await branch.c.heuristic(branch.xid, outcome, reason))).toMatchObject({ state });
  expect(await availableOn(branch.c, branch.a, branch.b)).toEqual(available);
  return branch;
}

/** By row: decided, and then all processes were killed once for all of them; each row tells its own failure. */
let branches: PromiseSettledResult<Swapped>[] = [];

beforeAll(async () => {
  branches = await Promise.allSettled(rows.map(([outcome]) => decided(outcome)));
  await service.restart();
});

function branchOf(outcome: Outcome, verb: string): Swapped {
  const branch = branches[rows.findIndex((row) => row[0] === outcome && row[1] === verb)];
  if (branch?.status !== "fulfilled") throw branch?.reason;
  return branch.value;
}

/** The branch still tells the operator's decision and is listed with it. */
async function expectKept(c: Client, xid: string, state: string): Promise<void> {
  expect(await stateOf(c, xid)).toBe(state);
  expect((await c.recover()).find((found) => found.xid === xid)).toMatchObject({ state });
}

describe("a branch decided by an operator", () => {
  it.each(rows)("heuristic %s, restart, then %s", async (outcome, verb) => {
    const branch = branchOf(outcome, verb);
    const { c, s1, xid } = branch;
    const { xa, state, expectEffect } = outcomes[outcome];
    await expectKept(c, xid, state);
    const isContradicted = async () => "contradicted" in Object((await c.recover()).find((one) => one.xid === xid));
    expect(await isContradicted()).toBe(false);
    if (verb !== "forget") {
      // It is a success of the verb that asked for what the operator decided.
      const expectTold = async () =>
        verb === outcome ? expectXa(await c[verb](xid), xa) : expectOther(await c[verb](xid), state, xa);
      for (let times = 0; times < 2; times += 1) await expectTold();
      await service.restart();
      await expectTold();
      await expectKept(c, xid, state);
      expect(await isContradicted()).toBe(verb !== outcome);
    }
    expectOk(await c.forget(xid), 204);
    if (verb === "forget") await service.restart();
    expect((await c.recover()).map((found) => found.xid)).not.toContain(xid);
    for (const late of [c.commit, c.rollback, c.prepare, c.forget]) expectRefused(await late(xid), "not-found");
    await expectEffect(branch);
    expectXa(await s1.start(xid), "XA_OK");
  });

  it("is contradicted by a commit that repeats its work, but not by a repeated prepare", async () => {
    const c = service.client;
    const [xid, work] = [newXid(), { enqueue: [{ queue: await newQueue(c), messages: [{ body: "a" }] }] }];
    const read = async () => expectOk(await c.call("GET", `/dtx/${xid}`));
    expectXa(await c.prepare(xid, work), "XA_OK");
    expectOk(await c.heuristic(xid, "rollback", "it seems gone"));
    expectOther(await c.prepare(xid, work), "heuristically-rolled-back", "XA_HEURRB");
    expect(await read()).not.toHaveProperty("contradicted");

    const refused = await c.commit(xid, { ...work, onePhase: true });
    expect(refused.problem).toMatchObject({ xa: "XA_HEURRB", detail: expect.stringContaining("it seems gone") });
    expect(await read()).toMatchObject({ contradicted: true });
  });

  it("needs a known outcome", async () => {
    const branch = await swapped(service.client);
    await endAndPrepare(branch.s1, branch.xid);
    const answer = await branch.c.call("POST", `/dtx/${branch.xid}/heuristic`, { body: { outcome: "mixed" } });
    expectRefused(answer, "invalid-argument");
    expect(await stateOf(branch.c, branch.xid)).toBe("prepared");
    expectXa(await branch.c.rollback(branch.xid), "XA_OK");
  });
});

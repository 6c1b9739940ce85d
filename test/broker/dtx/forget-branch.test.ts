import { expect, it } from "vitest";
import { decideBranchByOperator, forgetBranch, getBranch } from "../../../shared/broker/dtx/verbs.ts";
import { answered, attachedSession, prepared, started } from "../../support/steps/branches.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable();

const DAY_MS = 86_400_000;

it.each([
  ["commit", "committed"],
  ["rollback", "rolled-back"],
] as const)("the reason and time of an operator's %s stay for a day after forget", async (decision, outcome) => {
  const call = table.call();
  const session = await attachedSession(call);
  const xid = await started(call, session);
  await prepared(call, session, xid);
  const [reason, completedAtMs] = ["the database was lost", call.now()];
  answered(await decideBranchByOperator(call, xid, undefined, decision, reason));
  table.wait(3 * DAY_MS);
  answered(await forgetBranch(table.call(), xid));
  table.wait(DAY_MS - 1);
  expect(await getBranch(table.call(), xid)).toMatchObject({ outcome: { outcome, reason, completedAtMs } });
  table.wait(1);
  expect(await getBranch(table.call(), xid)).toMatchObject({ refusal: "not-found" });
});

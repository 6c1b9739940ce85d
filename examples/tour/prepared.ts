import { readBranch } from "../../shared/records/branch.ts";
import { check, say } from "./output.ts";
import type { Stage } from "./stage.ts";
import { attach, drain, enqueue, lease } from "./steps.ts";

const COMMITTED = "1.0a.01";
const ROLLED_BACK = "1.0b.01";

export async function preparedMeansKept(stage: Stage): Promise<void> {
  await prepareTwoBranches(stage);
  await stage.kill();

  const listed = await stage.items(/^TPL#/);
  const kinds = listed?.map((item) =>
    readBranch(item)
      .operations.map(({ kind }) => kind)
      .join(" and "),
  );
  if (kinds) check("the TPL has each xid, with its mapping records", kinds, ["remove and add", "remove and add"]);

  await stage.start();
  const { recovery } = await stage.call<{ recovery: { inDoubt: { xid: string }[] } }>("PUT", "/sessions/billing");
  check("the resumed session gets its xids", recovery.inDoubt.map(({ xid }) => xid).sort(), [COMMITTED, ROLLED_BACK]);
  check("the branches still hold the orders", await drain(stage, "orders"), []);
  check("the bills are not visible yet", await drain(stage, "bills"), []);

  say("The transaction manager commits one branch, and rolls the other back.");
  await stage.call("POST", `/dtx/${COMMITTED}/commit`);
  await stage.call("POST", `/dtx/${ROLLED_BACK}/rollback`);
  check("only the committed bill exists", await drain(stage, "bills"), ["bill 1"]);
  check("only the other order is back", await drain(stage, "orders"), ["order 2"]);
  const left = await stage.items(/^(TPL|OUTCOME)#/);
  if (left)
    check("outcomes have replaced the TPL's items", left.map(({ o }) => o).sort(), ["committed", "rolled-back"]);
}

async function prepareTwoBranches(stage: Stage): Promise<void> {
  await stage.call("PUT", "/queues/orders");
  await stage.call("PUT", "/queues/bills");
  await enqueue(stage, "orders", ["order 1", "order 2"]);
  const session = await attach(stage, "billing");
  for (const [i, xid] of [COMMITTED, ROLLED_BACK].entries()) {
    say(`Branch ${xid} dequeues an order, enqueues its bill, and is prepared.`);
    await stage.call("POST", `/dtx/${xid}/start`, {}, session);
    const order = await lease(stage, "orders", session);
    await stage.call("POST", "/deliveries/accept", { ...order, failIfLost: true }, { ...session, xid });
    await enqueue(stage, "bills", [`bill ${i + 1}`], { ...session, xid });
    await stage.call("POST", `/dtx/${xid}/end`, {}, session);
    await stage.call("POST", `/dtx/${xid}/prepare`);
  }
}

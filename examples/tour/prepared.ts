import type { Operation } from "../../shared/domain/operation.ts";
import { readBranch } from "../../shared/records/branch.ts";
import { decode } from "../../shared/records/payload.ts";
import type { Item } from "../../shared/records/write.ts";
import { check, say } from "./output.ts";
import type { Stage } from "./stage.ts";
import { attach, drain, enqueue, lease } from "./steps.ts";

const ORDERS = ["order 1", "order 2"];
const COMMITTED = "1.0a.01";
const ROLLED_BACK = "1.0b.01";

export async function preparedMeansKept(stage: Stage): Promise<void> {
  await prepareTwoBranches(stage);
  await stage.kill();

  const listed = await stage.items(/^TPL#/, explainBranch);
  const expected = ["prepared to remove order 1, add bill 1", "prepared to remove order 2, add bill 2"];
  if (listed) check("the TPL has each xid, with its mapping records", listed.map(explainBranch).sort(), expected);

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
  const left = await stage.items(/^(TPL|OUTCOME)#/, ({ o }) => String(o));
  if (left)
    check("outcomes have replaced the TPL's items", left.map(({ o }) => o).sort(), ["committed", "rolled-back"]);
}

async function prepareTwoBranches(stage: Stage): Promise<void> {
  await stage.call("PATCH", "/queues/orders", { declare: true });
  await stage.call("PATCH", "/queues/bills", { declare: true });
  await enqueue(stage, "orders", ORDERS);
  const session = await attach(stage, "billing");
  for (const [i, xid] of [COMMITTED, ROLLED_BACK].entries()) {
    say(`Branch ${xid} dequeues an order, enqueues its bill, and is prepared.`);
    await stage.call("POST", `/dtx/${xid}/start`, {}, session);
    const deliveryIds = await lease(stage, "orders", session);
    await stage.call("POST", "/deliveries/accept", { deliveryIds }, { ...session, xid });
    await enqueue(stage, "bills", [`bill ${i + 1}`], { ...session, xid });
    await stage.call("POST", `/dtx/${xid}/end`, {}, session);
    await stage.call("POST", `/dtx/${xid}/prepare`);
  }
}

function explainBranch(item: Item): string {
  const { state, operations } = readBranch(item);
  return `${state.name} to ${operations.map((one) => `${one.kind} ${bodiesOf(one).join(" and ")}`).join(", ")}`;
}

/** An `add` contains its messages. A `remove` has only their positions on the queue. */
function bodiesOf(operation: Operation): readonly unknown[] {
  if (operation.kind === "timer") return [];
  if (operation.kind === "remove") return operation.indexes.map((index) => ORDERS[operation.batch.position + index]);
  return Array.from(decode(operation.payload, new Map()).values(), ({ body }) => Buffer.from(body).toString());
}

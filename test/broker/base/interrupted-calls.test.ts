import { expect, it } from "vitest";
import { commitBranch, endBranch, rollbackBranch } from "../../../shared/broker/dtx/verbs.ts";
import { accept } from "../../../shared/broker/queues/settle/settle.ts";
import { submitMessages } from "../../../shared/broker/send/submit.ts";
import { Unavailable } from "../../../shared/domain/refusal.ts";
import { accepted, answered, attachedSession, enlisted, prepared, started } from "../../support/steps/branches.ts";
import { bodiesOn, counts, declared, messageOf, put, take } from "../../support/steps/messages.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable();
const outside = { session: undefined, xid: undefined };

/** Such a body is stored apart from its message. */
const LARGE = "x".repeat(3_000);

/** More batches than one transaction can change. */
const MANY = 110;

it("an enqueue whose write has succeeded without an answer keeps its bodies", async () => {
  const call = table.call();
  const queue = await declared(call);
  table.around(async (operation, send) => {
    const result = await send();
    if (operation === "TransactWriteItems") throw new Unavailable("no answer");
    return result;
  });
  const request = { kind: "enqueue", queue: queue.name } as const;
  await expect(submitMessages(call, { request, messages: [messageOf(LARGE)], ...outside })).rejects.toThrow(
    "no answer",
  );
  expect(await bodiesOn(call, queue)).toEqual([LARGE]);
});

it("an accept that stops between two deletions leaves no message without its body", async () => {
  const call = table.call();
  const queue = await declared(call);
  const deliveries = await take(call, await put(call, queue, [LARGE]));
  let deletions = 0;
  table.around(async (operation, send) => {
    if (operation === "DeleteItem" && ++deletions > 1) throw new Error("killed");
    return send();
  });
  await expect(accept(call, { deliveries, ...outside })).rejects.toThrow("killed");
  expect(await bodiesOn(call, queue)).toEqual([]);
});

it("the next call on a large branch continues a rollback that ran out of time", async () => {
  const call = table.call();
  const [queue, session] = [await declared(call), await attachedSession(call)];
  const xid = await started(call, session);
  const deliveries = [];
  for (let i = 0; i < MANY; i++) deliveries.push(...(await take(call, await put(call, queue, ["a"]))));
  await accepted(call, session, xid, deliveries);
  await expect(endBranch(table.call(0), xid, session, { suspend: false, fail: true })).rejects.toThrow("not finished");
  answered(await rollbackBranch(call, xid));
  expect(await counts(call, queue)).toMatchObject({ available: MANY, held: 0 });
});

it("a large commit that stops after its first step continues with the second", async () => {
  const call = table.call();
  const [queue, session] = [await declared(call), await attachedSession(call)];
  const xid = await started(call, session);
  const bodies = Array.from({ length: MANY }, (_, i) => String(i));
  for (const body of bodies) await enlisted(call, session, xid, queue.name, [body]);
  await prepared(call, session, xid);
  table.around(async (operation, send) => {
    const result = await send();
    if (operation === "TransactWriteItems" && (await bodiesOn(call, queue)).length > 0) throw new Error("killed");
    return result;
  });
  await expect(commitBranch(table.call(), xid, undefined, false)).rejects.toThrow("killed");
  table.around((_, send) => send());
  answered(await commitBranch(call, xid, undefined, false));
  expect(await bodiesOn(call, queue)).toEqual(bodies);
});

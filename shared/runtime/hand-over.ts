/** The call by which a client in the same process sends rows of its outbox and deletes them, in one transaction. No route offers it. */
import { enqueueRows } from "../broker/send/rows.ts";
import type { Outgoing } from "../domain/enqueue.ts";
import { functionSeconds } from "../resources.ts";
import { type Beside, guardOf } from "../store/postgres/beside.ts";
import type { CallScope, Service } from "./service.ts";

/** `parse` returns undefined if the messages are invalid. It throws `AlreadyProcessed` if the rows are gone. */
export const handOver = async (
  service: Service,
  parse: (call: CallScope) => readonly Outgoing[] | undefined,
  beside: Beside,
): Promise<boolean> => {
  await service.checkFormat("write");
  const call = service.openCall(() => functionSeconds * 1_000);
  const outgoing = call.format.isHeld ? undefined : parse(call);
  if (outgoing === undefined) return false;
  return enqueueRows({ ...call, extraWrites: () => [guardOf(beside)] }, outgoing).finally(() => call.drain());
};

/** The call by which a client in the same process sends rows of its outbox and deletes them, in one transaction. No route offers it. */
import { AlreadyProcessed } from "../broker/base/guarded-store.ts";
import { enqueueRows } from "../broker/send/rows.ts";
import type { Outgoing } from "../domain/enqueue.ts";
import { functionSeconds } from "../resources.ts";
import { type Beside, guardOf } from "../store/postgres/beside.ts";
import type { CallScope, Service } from "./service.ts";

/** `parse` returns undefined if the messages are invalid. */
export const handOver = async (
  service: Service,
  parse: (call: CallScope) => readonly Outgoing[] | undefined,
  beside: Beside,
): Promise<"sent" | "raced" | "unfit"> => {
  await service.checkFormat("write");
  const call = service.openCall(() => functionSeconds * 1_000);
  const outgoing = call.format.isHeld ? undefined : parse(call);
  if (outgoing === undefined) return "unfit";
  try {
    return (await enqueueRows({ ...call, extraWrites: () => [guardOf(beside)] }, outgoing)) ? "sent" : "unfit";
  } catch (error) {
    if (error instanceof AlreadyProcessed) return "raced";
    throw error;
  } finally {
    await call.drain();
  }
};

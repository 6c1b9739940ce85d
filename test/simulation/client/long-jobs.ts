/** The handler of a long job, for all databases. It notes when each of its parts begins, and the checker judges their order. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Message } from "../../../client/src/index.ts";
import type { Surroundings } from "./application.ts";
import type { Event, LongJob, Situation } from "./history.ts";

/** By the code of the error after which a last step must run again. */
const REPEATS: Readonly<Record<string, Situation>> = {
  ECONNRESET: "a last step repeated after a lost connection",
  PROTOCOL_CONNECTION_LOST: "a last step repeated after a lost connection",
  40001: "a last step repeated after a conflict",
};

/** `beforeEnd` runs shortly before the slow work ends. */
export const asLongJob =
  <Tx>(
    { chance, isOver, note }: Surroundings,
    beforeEnd: (message: Message<string>) => void,
    lastStep: (message: Message<string>, tx: Tx) => Promise<void>,
  ) =>
  async (message: Message<string>): Promise<(tx: Tx) => Promise<void>> => {
    const { body, deliveryId: delivery, signal } = message;
    const reach = (part: LongJob["part"]): number => note({ what: "long job", message: body, delivery, part });
    reach("work");
    signal.addEventListener("abort", () => reach("abort"));
    // The work ignores its signal, and may outlast its lease.
    if (!isOver()) await sleep(chance.whole(0, chance.of([100, 1_000, 5_000])));
    if (!isOver()) beforeEnd(message);
    await sleep(chance.whole(0, chance.of([0, 0, 30, 2_000])));
    if (signal.aborted) note({ what: "situation", name: "a long job aborted during its slow work" });
    let repeats: Situation | undefined;
    return async (tx) => {
      reach("step");
      if (repeats !== undefined) note({ what: "situation", name: repeats });
      await lastStep(message, tx).catch((error) => {
        repeats = REPEATS[error?.code];
        if (repeats !== undefined) reach("database fault");
        throw error;
      });
    };
  };

/** Whether a job's slow work has begun again after an earlier delivery of it had sent its prepare. */
export const hasReturnedAfterPrepare = (events: readonly Event[]): boolean => {
  const prepared = new Set(events.flatMap((one) => (one.what === "prepare" ? one.deliveries : [])));
  const starts = events.flatMap((one) => (one.what === "long job" && one.part === "work" ? one : []));
  return [...Map.groupBy(starts, ({ message }) => message).values()].some((own) =>
    own.slice(0, -1).some(({ delivery }) => prepared.has(delivery)),
  );
};

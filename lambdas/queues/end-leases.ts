import { messageRoutes } from "../../shared/api/routes/messages.ts";
import { idempotencyOf, unlessAnswered } from "../../shared/broker/messages/batches/idempotency.ts";
import { endLeases } from "../../shared/broker/queues/settle/settle.ts";
import { isRefusal } from "../../shared/domain/refusal.ts";
import { route } from "../../shared/route.ts";

export const handler = route(messageRoutes["queues/end-leases"], (context, call) =>
  unlessAnswered(context, idempotencyOf(call), async () => {
    const { sequences, deliveryCounts, leasedAt, purge } = call.body;
    const startsMs = leasedAt?.map((time) => (time === null ? undefined : Date.parse(time)));
    const ended = await endLeases(context, call.name("queue"), sequences, deliveryCounts, startsMs, purge);
    return isRefusal(ended) ? ended : { ended };
  }),
);

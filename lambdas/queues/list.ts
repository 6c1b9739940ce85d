import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { listQueues } from "../../shared/broker/queues/inspect/list.ts";
import { isoTime, listEnd } from "../../shared/edge/http/responses/fields.ts";
import { route } from "../../shared/route.ts";

export const handler = route(queueRoutes["queues/list"], async (context, { query }) => {
  const { queues, unreadable, next } = await listQueues(context, { ...query, after: query.cursor });
  return {
    queues: queues.map(
      ({
        queue,
        depth,
        enqueued,
        oldestAgeSeconds,
        mostDeliveries,
        hasStuck,
        free,
        pushFailure,
        earlierDeadLetterQueues,
      }) => ({
        queue: queue.name,
        ...queue.settings,
        ...(earlierDeadLetterQueues && { earlierDeadLetterQueues }),
        depth: String(depth),
        enqueued: String(enqueued),
        oldestAgeSeconds,
        ...(mostDeliveries > 1 && { mostDeliveries }),
        ...(hasStuck && { hasStuckMessages: true as const }),
        ...(free?.messages !== undefined && { freeMessages: free.messages }),
        ...(free?.bytes !== undefined && { freeBytes: free.bytes }),
        ...(queue.throttledAtMs !== undefined && { throttledAt: isoTime(queue.throttledAtMs) }),
        ...(queue.priorityIgnoredAtMs !== undefined && { priorityIgnoredAt: isoTime(queue.priorityIgnoredAtMs) }),
        ...(pushFailure && { pushFailure: { since: isoTime(pushFailure.sinceMs), reason: pushFailure.reason } }),
      }),
    ),
    ...listEnd(unreadable, next),
  };
});

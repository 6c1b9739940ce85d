import { messageRoutes } from "../../shared/api/routes/messages.ts";
import { endDelays } from "../../shared/broker/queues/settle/end-delays.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  messageRoutes["queues/end-delays"],
  (context, call) => endDelays(context, call.name("queue"), call.body.sequences),
  (ended) => ({ ended }),
);

import { sessionRoutes } from "../../shared/api/routes/sessions.ts";
import { listSessions } from "../../shared/broker/sessions/list.ts";
import { listEnd } from "../../shared/edge/http/responses/fields.ts";
import { sessionResponse } from "../../shared/edge/http/responses/sessions.ts";
import { route } from "../../shared/route.ts";

export const handler = route(sessionRoutes["sessions/list"], async (context, { query }) => {
  const { sessions, unreadable, next } = await listSessions(context, { ...query, after: query.cursor });
  return {
    sessions: sessions.map(({ session, state, branches, hasCommands }) => ({
      ...sessionResponse(session),
      state,
      unfinishedBranches: branches,
      hasIncompleteCommands: hasCommands,
    })),
    ...listEnd(unreadable, next),
  };
});

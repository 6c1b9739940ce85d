import type { VNode } from "preact";
import { useContext } from "preact/hooks";
import { sessionState } from "../../../shared/diagnosis/descriptions.ts";
import { listSessions } from "../../../shared/diagnosis/diagnosis.ts";
import { activeBranches } from "../../../shared/diagnosis/pages.ts";
import { lastKeepAlive, leasesLine, leasesOfSessions, mayEnd } from "../../../shared/diagnosis/sessions.ts";
import { duration } from "../../../shared/diagnosis/words.ts";
import { endSession } from "../actions.tsx";
import { nowMs } from "../api.ts";
import { ActionButton, Ask } from "../dialog.tsx";
import { linkTo } from "../links.ts";
import { useLive, useLoad } from "../load.ts";
import { Card, Empty, Failed, shown, Table, Unreadable, View } from "../parts.tsx";

export function SessionsView(): VNode {
  const live = useLive(async (api) => ({ ...(await listSessions(api)), active: (await activeBranches(api)).entries }));
  // The search for leases reads the queues' records, so it is repeated only when a session has begun or ended.
  const epochs = live.data?.sessions.flatMap(({ session, epoch, state }) =>
    state === "attached" ? `${session} ${epoch}` : [],
  );
  const leases = useLoad(
    async (api) => (epochs?.length ? { ...(await leasesOfSessions(api)), atMs: nowMs() } : null),
    epochs?.toSorted().join(),
  );
  const canChange = useContext(Ask) !== undefined;
  return (
    <View title="Sessions">
      {shown(live, ({ sessions, unreadable, active }) => (
        <Card title="Attached, or with unfinished work">
          <Unreadable keys={unreadable} />
          <Failed error={leases.error} />
          {sessions.length === 0 ? (
            <Empty title="No session is attached">
              Clients attach one for XA transactions and asynchronous commands.
            </Empty>
          ) : (
            <Table
              rows={sessions}
              keyOf={({ session }) => session}
              columns={[
                ["Session", ({ session }) => session, "name"],
                ["State", (session) => sessionState(session, nowMs()), "wide"],
                ["Last keep-alive", (session) => lastKeepAlive(session, nowMs()) ?? "–", "number"],
                [
                  "Leases",
                  ({ session, state }) =>
                    state !== "attached" ? "–" : leases.data ? leasesLine(leases.data, session, leases.data.atMs) : "…",
                  "text",
                ],
                [
                  "Transactions",
                  ({ session, unfinishedBranches: count }) =>
                    count > 0 ? <a href={linkTo(["transactions"], { session })}>{count}</a> : count,
                  "number",
                ],
                ["Commands", ({ hasIncompleteCommands }) => (hasIncompleteCommands ? "pending" : "–"), "number"],
                canChange && [
                  "Action",
                  (session) => mayEnd(session, active) && <ActionButton action={endSession(session)} />,
                  "wide number",
                ],
              ]}
            />
          )}
          {leases.data && (
            <p class="strip">
              Leases were counted {duration((nowMs() - leases.data.atMs) / 1_000)} ago: Refresh counts them again.
            </p>
          )}
        </Card>
      ))}
    </View>
  );
}

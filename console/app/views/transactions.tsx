import type { VNode } from "preact";
import type { Branch } from "../../../client/src/api.ts";
import { messagesInBranch } from "../../../shared/diagnosis/branches.ts";
import {
  adviceFor,
  branchState,
  effectOf,
  gtridText,
  isUnfinished,
  type Unfinished,
} from "../../../shared/diagnosis/descriptions.ts";
import { branchesOf } from "../../../shared/diagnosis/pages.ts";
import { branchPath } from "../../../shared/diagnosis/paths.ts";
import { age, left } from "../../../shared/diagnosis/words.ts";
import { decide, forget } from "../actions.tsx";
import { nowMs } from "../api.ts";
import { ActionButton } from "../dialog.tsx";
import type { Query } from "../links.ts";
import { useLive, useLoad } from "../load.ts";
import { Card, Empty, Facts, Link, number, shown, Table, Unreadable, View } from "../parts.tsx";

export function TransactionsView({ session }: Query): VNode {
  const live = useLive((api) => branchesOf(api, session), session);
  return (
    <View title={session ? `Transactions that ${session} has started` : "Transactions in doubt"}>
      {shown(live, ({ prepared, active, unreadable }) => (
        <>
          <Unreadable keys={unreadable} />
          <Card title="Prepared, oldest first">
            {prepared.length === 0 ? (
              <Empty title="No transaction is in doubt">
                A transaction is listed here from its prepare until its commit or rollback.
              </Empty>
            ) : (
              <Table
                rows={prepared.toSorted((a, b) => a.preparedAt.localeCompare(b.preparedAt))}
                keyOf={({ xid }) => xid}
                columns={[
                  ["Transaction", ({ xid }) => <Link to={["transactions", xid]} />, "wide code"],
                  [
                    "State",
                    (branch) => (
                      <span class={branch.state === "prepared" ? "badge warn" : "badge"}>
                        {branchState({ ...branch, deadline: null }, nowMs())}
                      </span>
                    ),
                    "wide",
                  ],
                  ["Its commit", ({ xid, state }) => (state === "prepared" ? <Effect xid={xid} /> : "–")],
                  ["Session", ({ session }) => session ?? "–"],
                ]}
              />
            )}
          </Card>
          {active.length > 0 && (
            <Card title="Not prepared">
              <Table
                rows={active}
                keyOf={({ xid }) => xid}
                columns={[
                  ["Transaction", ({ xid }) => <Link to={["transactions", xid]} />, "wide code"],
                  ["State", ({ state }) => state],
                  ["Session", ({ session }) => session ?? "–"],
                  ["Time left", ({ deadline }) => (deadline ? left(deadline, nowMs()) : "–"), "number"],
                ]}
              />
            </Card>
          )}
        </>
      ))}
    </View>
  );
}

/** The work of a prepared branch does not change, so it is read once. */
function Effect({ xid }: { readonly xid: string }): string {
  const { data, error } = useLoad((api) => api.call<Branch>("GET", branchPath(xid)));
  if (data === undefined) return error?.message ?? "…";
  return isUnfinished(data) ? effectOf(data, "commit") : "–";
}

export function TransactionView({ xid }: { readonly xid: string }): VNode {
  const live = useLive((api) => api.call<Branch>("GET", branchPath(xid)));
  const { data } = live;
  const tools =
    data?.state === "prepared" ? (
      <>
        <ActionButton action={decide(data, "commit")} />
        <ActionButton action={decide(data, "rollback")} />
      </>
    ) : (
      data?.state.startsWith("heuristically") && <ActionButton action={forget(xid)} />
    );
  return (
    <View title="Transaction" parent={["transactions"]} tools={tools}>
      {shown(live, (branch) => (
        <>
          {branch.state === "prepared" && (
            <div class="notice warn">
              {adviceFor(branch.formatId).map((line) => (
                <p key={line}>{line}</p>
              ))}
            </div>
          )}
          <Card title="Details">
            <Facts
              rows={[
                ["xid", xid],
                ["gtrid", branch.gtrid],
                ["gtrid as text", gtridText(branch.gtrid)],
                [
                  "state",
                  isUnfinished(branch)
                    ? branchState(branch, nowMs())
                    : `${branch.state} ${age(branch.completedAt, nowMs())} ago`,
                ],
                isUnfinished(branch) && ["session", branch.session],
                ["reason", branch.reason],
              ]}
            />
          </Card>
          {isUnfinished(branch) && branch.operations.length > 0 && <Operations {...branch} />}
          {isUnfinished(branch) && branch.operations.length > 0 && <Jobs {...branch} />}
          {isUnfinished(branch) && branch.timers && <HeldTimers {...branch} />}
        </>
      ))}
    </View>
  );
}

const Operations = ({ operations, more }: Unfinished): VNode => (
  <Card title={more ? "Content, first part" : "Content"}>
    <Table
      rows={[...operations.entries()]}
      keyOf={([i]) => String(i)}
      columns={[
        ["Queue", ([, { queue }]) => <Link to={["queues", queue]} />, "name"],
        ["Its commit", ([, { kind }]) => (kind === "add" ? "puts jobs on it" : "takes jobs from it")],
        ["Jobs", ([, { messages }]) => number(messages), "number"],
      ]}
    />
  </Card>
);

function Jobs(branch: Unfinished): VNode {
  const loaded = useLoad((api) => messagesInBranch(api, branch), branch.messages);
  return (
    <Card title={loaded.data?.more ? "Its first jobs" : "Its jobs"}>
      {shown(loaded, ({ messages }) => (
        <Table
          rows={messages}
          keyOf={(_, index) => String(index)}
          columns={[
            ["Job", ({ messageId }) => messageId, "wide code"],
            messages.some(({ key }) => key) && ["Key", ({ key = "–" }) => key, "text"],
            ["Its commit", ({ kind }) => (kind === "add" ? "puts it on" : "takes it from")],
            ["Queue", ({ queue }) => <Link to={["queues", queue]} />],
            ["Body", ({ body }) => body, "wide code"],
          ]}
        />
      ))}
    </Card>
  );
}

const HeldTimers = ({ timers = [] }: Unfinished): VNode => (
  <Card title="Timers">
    <Table
      rows={timers}
      keyOf={({ queue, key }) => `${queue}/${key}`}
      columns={[
        ["Queue", ({ queue }) => <Link to={["queues", queue]} />, "name"],
        ["Key", ({ key }) => key, "wide"],
        ["Its commit", ({ cancel }) => (cancel ? "cancels the timer" : "sets the timer")],
      ]}
    />
  </Card>
);

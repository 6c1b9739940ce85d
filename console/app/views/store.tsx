import type { VNode } from "preact";
import type { StoreStatus } from "../../../client/src/api.ts";
import { backupTimeText, HELD_TEXTS, type HoldReason, laterWorkText } from "../../../shared/domain/restore.ts";
import { useLive } from "../load.ts";
import { Card, Empty, Facts, number, shown, Table, View } from "../parts.tsx";

const states: Readonly<Record<StoreStatus["state"], string>> = {
  empty: "empty: no queue was ever declared",
  dirty: "dirty: in use, which is normal for a running service",
  clean: "clean: unchanged since an orderly shutdown",
};

/** Shows what stands between backticks as code. */
export const withCode = (text: string): readonly (string | VNode)[] =>
  text.split("`").map((part, i) => (i % 2 === 0 ? part : <code key={part}>{part}</code>));

export function Held({ reason }: { readonly reason: HoldReason }): VNode {
  return <p class="notice bad">{withCode(HELD_TEXTS[reason])}</p>;
}

export function StoreView(): VNode {
  const live = useLive((api) => api.call<StoreStatus>("GET", "/store/status"));
  return (
    <View title="Store">
      {shown(live, (status) => (
        <>
          {status.holdReason && <Held reason={status.holdReason} />}
          <Card title="Status">
            <Facts
              rows={[
                ["state", states[status.state]],
                ["role", status.role],
                ["change counter", number(status.changeCounter)],
                ["store id", status.storeId],
                status.clusterId !== null && ["cluster id", status.clusterId],
                status.configChange !== null && ["configuration change", status.configChange],
                status.shutdownId !== null && ["shutdown id", status.shutdownId],
              ]}
            />
          </Card>
          {/* A store that has gone back remembers only an earlier restore. */}
          {status.restore && status.holdReason !== "gone-back" && (
            <Card title="Restored from a backup">
              <Facts
                rows={[
                  ["backup from", backupTimeText(status.restore)],
                  ["restored at", status.restore.restoredAt ?? "an unknown time"],
                  ["since the backup", withCode(laterWorkText(status.restore, status.holdReason === "restore"))],
                ]}
              />
            </Card>
          )}
          <Card title="Cluster">
            {status.members.length === 0 ? (
              <Empty title="This store is in no cluster">It has no replicas.</Empty>
            ) : (
              <Table
                rows={status.members}
                keyOf={({ storeId }) => storeId}
                columns={[
                  ["Table", ({ table }) => table, "name"],
                  ["Place", ({ endpoint, region }) => endpoint ?? region ?? "–"],
                  ["Role", ({ role }) => role],
                  [
                    "State",
                    ({ state }) => <span class={state === "in-sync" ? "badge good" : "badge warn"}>{state}</span>,
                  ],
                ]}
              />
            )}
          </Card>
        </>
      ))}
    </View>
  );
}

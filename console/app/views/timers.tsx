import type { ComponentChildren } from "preact";
import { useContext } from "preact/hooks";
import { listTimers, scheduleOf, timerState } from "../../../shared/diagnosis/timers.ts";
import { oneLine } from "../../../shared/diagnosis/words.ts";
import { cancelTimer } from "../actions.tsx";
import { NotFound, nowMs } from "../api.ts";
import { ActionButton, Ask } from "../dialog.tsx";
import { linkTo, linkWith, type Query } from "../links.ts";
import { useLoad } from "../load.ts";
import { Card, Empty, Failed, Table, Unreadable } from "../parts.tsx";

const SHOWN = 50;

/** Shows nothing for a queue without timers, and for a service that is too old to have any. */
export function Timers({ queue, query }: { readonly queue: string; readonly query: Query }): ComponentChildren {
  const { timer: prefix = "" } = query;
  const { data, error } = useLoad((api) => listTimers(api, queue, prefix, SHOWN), prefix);
  const canChange = useContext(Ask) !== undefined;
  const { timers = [], unreadable = [], more = false } = data ?? {};
  if (error instanceof NotFound || !(error || prefix || timers.length + unreadable.length > 0)) return null;
  const submit = (event: Event): void => {
    event.preventDefault();
    location.assign(linkWith({ timer: String(new FormData(event.target as HTMLFormElement).get("key")).trimEnd() }));
  };
  const form = (
    <form class="tools" key={prefix} onSubmit={submit}>
      <input name="key" type="search" aria-label="Find timers" placeholder="Key begins with" defaultValue={prefix} />
      <button type="submit">Filter</button>
    </form>
  );
  return (
    <Card title={more ? `The first ${SHOWN} timers, by key` : "Timers"} tools={form}>
      <Failed error={error} />
      <Unreadable keys={unreadable} />
      {timers.length === 0 ? (
        data && <Empty title="No timer has such a key">A timer without cron is gone once it has fired.</Empty>
      ) : (
        <Table
          rows={timers}
          keyOf={({ key }) => key}
          columns={[
            ["Key", ({ key }) => key, "name"],
            ["Due at", ({ dueAt }) => dueAt, "wide"],
            [
              "State",
              (timer) =>
                timer.xid === undefined ? (
                  timerState(timer, nowMs())
                ) : (
                  <a href={linkTo(["transactions", timer.xid])}>{timerState(timer, nowMs())}</a>
                ),
              "wide",
            ],
            ["Schedule", scheduleOf, "wide"],
            ["Body", ({ message }) => oneLine(message.body, 120), "wide code"],
            canChange && [
              "Action",
              (timer) => timer.xid === undefined && <ActionButton action={cancelTimer(queue, timer)} />,
              "wide number",
            ],
          ]}
        />
      )}
    </Card>
  );
}

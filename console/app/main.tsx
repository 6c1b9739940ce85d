import { render, type VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import type { Api } from "../../shared/diagnosis/pages.ts";
import type { Settings } from "../settings.ts";
import { loadSettings, urlOf } from "./api.ts";
import { type Action, Ask, Dialog } from "./dialog.tsx";
import { keepFocusInView } from "./focus.ts";
import { currentPlace, type Query } from "./links.ts";
import { Revision, useLoad } from "./load.ts";
import { Empty, shown, View } from "./parts.tsx";
import { Sections } from "./sections.tsx";
import { changeToken, currentToken, TOKEN_REFUSED } from "./token.ts";
import { TimersView } from "./views/all-timers.tsx";
import { CohortView } from "./views/cohort.tsx";
import { FailuresView } from "./views/failures.tsx";
import { FindForm, FindView } from "./views/find.tsx";
import { MessageView } from "./views/message.tsx";
import { QueueView } from "./views/queue.tsx";
import { QueuesView } from "./views/queues.tsx";
import { RunsView } from "./views/runs.tsx";
import { SessionsView } from "./views/sessions.tsx";
import { SignInView } from "./views/sign-in.tsx";
import { StoreView } from "./views/store.tsx";
import { JobView } from "./views/timeline.tsx";
import { TransactionsView, TransactionView } from "./views/transactions.tsx";
import { escapeControlsInAllText } from "./visible-text.ts";

function Console(): VNode {
  const [{ path, query }, setPlace] = useState(currentPlace);
  const [revision, setRevision] = useState(0);
  const [action, setAction] = useState<Action>();
  const [result, setResult] = useState("");
  const [isRefused, setRefused] = useState(false);
  const settings = useLoad(enter, revision);
  useLayoutEffect(() => {
    addEventListener("hashchange", () => {
      setPlace(currentPlace());
      setResult("");
    });
    addEventListener(TOKEN_REFUSED, () => setRefused(true));
  }, []);
  // `cairn console` adds credentials of its own, and passes on no token of the page.
  const needsToken = (isRefused && settings.data?.serviceUrl === undefined) || settings.data?.lacksScope === true;
  const refresh = (): void => setRevision((last) => last + 1);
  const onClose = (text: string | undefined): void => {
    setAction(undefined);
    setResult(text ?? "");
    if (text !== undefined) refresh();
  };
  return (
    <Revision.Provider value={revision}>
      <header>
        <a class="brand" href="#/queues">
          <img src={urlOf("/console/icon.svg")} alt="" width={26} height={26} />
          Cairn
        </a>
        <Sections current={path[0] ?? "queues"} />
        <FindForm />
        <span class="service">{settings.data?.serviceUrl ?? location.host}</span>
        {settings.data?.isReadOnly && <span class="badge warn">Read-only</span>}
        <button type="button" onClick={refresh}>
          Refresh
        </button>
        {currentToken() !== null && !needsToken && (
          <button type="button" onClick={() => changeToken(undefined)}>
            Sign out
          </button>
        )}
      </header>
      <main key={path.join("/")}>
        <Ask.Provider value={settings.data?.isReadOnly ? undefined : setAction}>
          {needsToken ? (
            <SignInView lacksScope={!isRefused && settings.data?.lacksScope === true} />
          ) : settings.data ? (
            viewOf(path, query)
          ) : (
            shown(settings, () => null)
          )}
        </Ask.Provider>
      </main>
      <div role="status">
        {result && (
          <p class="toast">
            {result}
            <button type="button" onClick={() => setResult("")}>
              Close
            </button>
          </p>
        )}
      </div>
      {action && <Dialog key={action} action={action} onClose={onClose} />}
    </Revision.Provider>
  );
}

/** Without the scope `operate`, each view would only show refusals. The list of outboxes is the cheapest call that needs it. */
async function enter(api: Api): Promise<Settings & { readonly lacksScope: boolean }> {
  const settings = await loadSettings();
  if (currentToken() === null || settings.serviceUrl !== undefined) return { ...settings, lacksScope: false };
  const lacksScope = await api.call("GET", "/outboxes?limit=1").then(
    () => false,
    (error: { readonly status?: number }) => error.status === 403,
  );
  return { ...settings, lacksScope };
}

function viewOf([section = "queues", name, sequence]: readonly string[], query: Query): VNode {
  switch (section) {
    case "queues":
      if (name === undefined) return <QueuesView query={query} />;
      return sequence === undefined ? (
        <QueueView name={name} query={query} />
      ) : (
        <MessageView queue={name} sequence={sequence} query={query} />
      );
    case "failures":
      return <FailuresView query={query} />;
    case "runs":
      return name === undefined ? <RunsView query={query} /> : <JobView queue={name} query={query} />;
    case "timers":
      return <TimersView />;
    case "cohort":
      return <CohortView key={query.id} id={query.id ?? ""} sort={query.sort} />;
    case "find":
      return <FindView key={query.job} typed={query.job ?? ""} />;
    case "transactions":
      return name === undefined ? <TransactionsView session={query.session} /> : <TransactionView xid={name} />;
    case "sessions":
      return <SessionsView />;
    case "store":
      return <StoreView />;
    default:
      return (
        <View title="Not found" parent={["queues"]}>
          <Empty title="The console has no such page">Check the address.</Empty>
        </View>
      );
  }
}

escapeControlsInAllText();
keepFocusInView();
render(<Console />, document.body);

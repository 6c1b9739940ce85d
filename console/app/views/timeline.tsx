import type { ComponentChildren, VNode } from "preact";
import { elapsed, Reason, Time } from "../format.tsx";
import {
  FAILURES,
  Gaps,
  MoreRuns,
  mayHideSuccess,
  OTHER_OUTCOMES,
  OUTCOMES,
  Outcome,
  type Run,
  successesKept,
  useRuns,
} from "../history.tsx";
import { linkTo, type Query } from "../links.ts";
import { Card, Empty, shown, View } from "../parts.tsx";

/** A job of the history. Its message may be gone. */
export function JobView({
  queue,
  query: { id, since, until },
}: {
  readonly queue: string;
  readonly query: Query;
}): VNode {
  const tools = (
    <a class="button" href={linkTo(["queues", queue], { id })}>
      Find it on its queue
    </a>
  );
  return (
    <View title={id ? `Job ${id}` : "Jobs"} parent={["queues", queue]} tools={id && tools}>
      <Timeline key={id} queue={queue} job={{ messageId: id }} sent={since} until={until} />
    </View>
  );
}

interface Props {
  readonly queue: string;
  /** A `messageId` or a `key`. */
  readonly job: Query;
  /** When the job was sent. Jobs may share an id, so without this time the timeline has all of them. */
  readonly sent?: string | undefined;
  /** Limits the search among the successes, which are many. */
  readonly until?: string | undefined;
  /** The present state of the job, which ends the timeline. */
  readonly children?: ComponentChildren;
}

/** The attempts of a job, or of all jobs with an id or a key, the oldest first. */
export function Timeline({ queue, job, sent, until, children }: Props): VNode {
  const loaded = useRuns([
    { queue, filter: { ...job, since: sent, until, outcome: OTHER_OUTCOMES } },
    { queue, filter: { ...job, outcome: FAILURES } },
  ]);
  return (
    <Card title="Timeline">
      <MoreRuns {...loaded} />
      {shown(loaded, ({ runs, byQueue }) => {
        const jobs = jobsIn(runs, sent);
        const history = byQueue.get(queue)?.history;
        return (
          <>
            {jobs.length === 0 && !children ? (
              <Empty title="No attempt found">
                An attempt appears here when it has ended{history && `, and ${successesKept(history)}`}.
              </Empty>
            ) : (
              <ol class="timeline">
                {jobs.length === 0 && sent && <Step at={sent}>Sent to {queue}</Step>}
                {jobs.map((own, place) => {
                  const last = own.at(-1);
                  const isCurrent = children && place === jobs.length - 1;
                  return [
                    ...own.map((run, index) => (
                      <Attempt
                        key={`${place} ${index}`}
                        run={run}
                        beginning={
                          index === 0
                            ? place === 0
                              ? "Sent"
                              : "Another job was sent"
                            : run.enqueuedAt !== own[index - 1]?.enqueuedAt && "Sent back"
                        }
                        isOpen={!children && run.reason !== own[index + 1]?.reason}
                      />
                    )),
                    !isCurrent && last && history && last.outcome !== "dropped" && mayHideSuccess(last, history) && (
                      <Step key={place}>It may have succeeded since: {successesKept(history)}.</Step>
                    ),
                  ];
                })}
                {children && <Step tone="info">{children}</Step>}
              </ol>
            )}
            <Gaps byQueue={byQueue} />
          </>
        );
      })}
    </Card>
  );
}

/** The runs of each job, or only of the one that was `sent` at that time. The retry of a failed job sends it again, as the same job. */
function jobsIn(newestFirst: readonly Run[], sent: string | undefined): readonly (readonly Run[])[] {
  const byJob = Map.groupBy(
    newestFirst.toReversed(),
    (run) => `${run.firstEnqueuedAt ?? run.enqueuedAt} ${run.messageId}`,
  );
  const isWanted = ({ enqueuedAt, firstEnqueuedAt }: Run): boolean =>
    [undefined, enqueuedAt].includes(sent) || sent === firstEnqueuedAt;
  return [...byJob.values()].filter((own) => own.some(isWanted));
}

interface AttemptProps {
  readonly run: Run;
  /** How the job came to its queue, if this is its first run since. */
  readonly beginning: string | false;
  /** Unfolds its stack. The page of a message has the last one above its timeline. */
  readonly isOpen: boolean;
}

function Attempt({ run, beginning, isOpen }: AttemptProps): VNode {
  const { queue, outcome, attempt, durationMs, waitMs, consumer, reason, tenant, body, traceId } = run;
  const facts = [
    waitMs !== undefined && `waited ${elapsed(waitMs)}`,
    durationMs !== undefined && `took ${elapsed(durationMs)}`,
    consumer !== undefined && `on ${consumer}`,
  ];
  return (
    <>
      {beginning && (
        <Step at={run.enqueuedAt}>
          {beginning} to {queue}
          {tenant && ` for ${tenant}`}
          {traceId && (
            <p class="hint">
              Trace <code>{traceId}</code>
            </p>
          )}
          {body && <pre>{body}</pre>}
        </Step>
      )}
      <Step at={run.startedAt ?? run.endedAt} tone={OUTCOMES[outcome]?.[0]}>
        {attempt !== undefined && <b>Attempt {attempt} </b>}
        <Outcome outcome={outcome} /> <span class="hint">{facts.filter(Boolean).join(" · ")}</span>
        {reason && <Reason text={reason} isOpen={isOpen} />}
      </Step>
    </>
  );
}

const Step = ({
  at,
  tone,
  children,
}: {
  readonly at?: string;
  readonly tone?: string;
  readonly children: ComponentChildren;
}): VNode => (
  <li class={tone}>
    <span class="hint">{at === undefined ? "Now" : <Time at={at} form="second" />}</span>
    <div class="event">{children}</div>
  </li>
);

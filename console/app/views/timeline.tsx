import type { ComponentChildren, VNode } from "preact";
import { elapsed, Reason, Time } from "../format.tsx";
import { FAILURES, Gaps, MoreRuns, OTHER_OUTCOMES, OUTCOMES, Outcome, type Run, useRuns } from "../history.tsx";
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
      <Timeline key={id} queue={queue} job={{ messageId: id }} period={{ since, until }} />
    </View>
  );
}

interface Props {
  readonly queue: string;
  /** A `messageId` or a `key`. */
  readonly job: Query;
  /** Limits the search among the successes, which are many. Failures from before a redrive are still found. */
  readonly period?: Query;
  /** The present state of the job, which ends the timeline. */
  readonly children?: ComponentChildren;
}

/** The attempts of a message, or of all jobs of a key, the oldest first. */
export function Timeline({ queue, job, period, children }: Props): VNode {
  const loaded = useRuns([
    { queue, filter: { ...job, ...period, outcome: OTHER_OUTCOMES } },
    { queue, filter: { ...job, outcome: FAILURES } },
  ]);
  return (
    <Card title="Timeline">
      <MoreRuns {...loaded} />
      {shown(loaded, ({ runs, byQueue }) => (
        <>
          {runs.length === 0 && !children ? (
            <Empty title="No attempt found">An attempt appears here when it has ended.</Empty>
          ) : (
            <ol class="timeline">
              {runs.length === 0 && period?.since && <Step at={period.since}>Sent to {queue}</Step>}
              {runs.toReversed().map((run, index, all) => (
                <Attempt
                  key={index}
                  run={run}
                  isFirst={run.enqueuedAt !== all[index - 1]?.enqueuedAt}
                  isOpen={!children && run.reason !== all[index + 1]?.reason}
                />
              ))}
              {children && <Step tone="info">{children}</Step>}
            </ol>
          )}
          <Gaps byQueue={byQueue} />
        </>
      ))}
    </Card>
  );
}

interface AttemptProps {
  readonly run: Run;
  readonly isFirst: boolean;
  /** Unfolds its stack. The page of a message has the last one above its timeline. */
  readonly isOpen: boolean;
}

function Attempt({ run, isFirst, isOpen }: AttemptProps): VNode {
  const { queue, outcome, attempt, durationMs, waitMs, consumer, reason, tenant, body, traceId } = run;
  const facts = [
    waitMs !== undefined && `waited ${elapsed(waitMs)}`,
    durationMs !== undefined && `took ${elapsed(durationMs)}`,
    consumer !== undefined && `on ${consumer}`,
  ];
  return (
    <>
      {isFirst && (
        <Step at={run.enqueuedAt}>
          Sent to {queue}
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

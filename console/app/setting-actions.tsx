/** The dialogs that edit a queue's settings. Each changes only the fields that the operator has edited. */

import type { VNode } from "preact";
import type { QueuePage, RunPage } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import type { Api } from "../../shared/diagnosis/pages.ts";
import { queuePath } from "../../shared/diagnosis/paths.ts";
import type { ListedQueue } from "../../shared/diagnosis/problems.ts";
import { NotFound } from "./api.ts";
import { type Action, Field } from "./dialog.tsx";

export async function readQueue(api: Api, name: string): Promise<ListedQueue> {
  const { queues } = await api.call<QueuePage>("GET", withQuery("/queues", { limit: 1, prefix: name }));
  if (queues[0]?.queue !== name) throw new NotFound(`There is no queue ${name}: it was deleted, or the name is wrong.`);
  return queues[0];
}

/** The texts of a form's fields, by name. */
type Texts = Readonly<Record<string, string>>;

interface Edit {
  /** Only the fields whose text differs from the one that the dialog has shown. */
  readonly edited: Texts;
  /** The settings after the operator has confirmed. A setting with several fields takes its other fields from here. */
  readonly current: ListedQueue;
}

/** `bodyOf` returns the changes. The service refuses them if a setting with several fields has changed since `current`. */
const saving =
  (queue: string, shown: Texts, bodyOf: (edit: Edit) => object) =>
  async (api: Api, form: Texts): Promise<string> => {
    const edited = Object.fromEntries(Object.entries(form).filter(([name, text]) => text !== shown[name]));
    if (Object.keys(edited).length === 0) return "Nothing was changed.";
    const current = await readQueue(api, queue);
    const body = bodyOf({ edited, current });
    const compound = (["rateLimit", "history"] as const).filter((name) => name in body);
    const ifUnchanged = Object.fromEntries(compound.map((name) => [name, current[name] ?? null]));
    await api.call("PATCH", queuePath(queue), { ...body, ifUnchanged });
    return "Changed the settings. They apply everywhere within 30 s.";
  };

const LABELS: Texts = {
  done: "Hours to keep successes",
  failed: "Hours to keep failures",
  bytes: "Bytes to keep of each body",
  messages: "Rate limit: jobs",
  seconds: "Rate limit: seconds",
  maxPerGroup: "Jobs of one group at once",
  maxPerTenant: "Jobs of one tenant at once (empty: no limit)",
};

const numberField = (shown: Texts, name: string, limits: object): VNode => (
  <Field key={name} label={LABELS[name] ?? name} name={name} type="number" defaultValue={shown[name]} {...limits} />
);

const missing = (name: string, given: string): Error =>
  new Error(`"${LABELS[name]}" is empty, but "${LABELS[given]}" needs it: fill it in. Nothing was changed.`);

/** An empty field removes its setting. */
const numbersOf = (texts: Texts): Readonly<Record<string, number | null>> =>
  Object.fromEntries(Object.entries(texts).map(([name, text]) => [name, text === "" ? null : Number(text)]));

const historyTexts = ({ doneSeconds, failedSeconds, bodyBytes = 0 }: RunPage["history"]) => ({
  done: String(doneSeconds / 3_600),
  failed: String(failedSeconds / 3_600),
  bytes: String(bodyBytes),
});

export const changeHistory = (queue: string): Action => ({
  verb: "Change history",
  question: `Change what ${queue} remembers`,
  async load(api) {
    // Unlike the queue's settings, this also has the default of the service.
    const { history } = await api.call<RunPage>("GET", `${queuePath(queue)}/runs?limit=1`);
    const shown = historyTexts(history);
    return {
      details: (
        <>
          <p>0 keeps nothing of that kind. Leave both times empty to use the default of the service.</p>
          {numberField(shown, "done", { min: 0, step: "any" })}
          {numberField(shown, "failed", { min: 0, step: "any" })}
          {numberField(shown, "bytes", { min: 0 })}
        </>
      ),
      run: saving(queue, shown, ({ edited, current }) => {
        const { done, failed, bytes } = { ...historyTexts(current.history ?? history), ...edited };
        if (!done !== !failed) throw done ? missing("failed", "done") : missing("done", "failed");
        if (!done && Number(edited.bytes) > 0) throw missing("done", "bytes");
        const changed = {
          doneSeconds: Math.round(Number(done) * 3_600),
          failedSeconds: Math.round(Number(failed) * 3_600),
          ...(Number(bytes) > 0 && { bodyBytes: Number(bytes) }),
        };
        return { history: done ? changed : null };
      }),
    };
  },
});

export function changeLimits({ queue, maxMessages, maxBytes }: ListedQueue): Action {
  const limits = Object.entries({ maxMessages, maxBytes }).filter(([, limit]) => limit !== null);
  const shown = Object.fromEntries(limits.map(([name, limit]) => [name, String(limit)]));
  return {
    verb: "Change limits",
    question: `Change the limits of ${queue}`,
    details: (
      <>
        <p>If no consumer takes the jobs, a higher limit only gains time.</p>
        {Object.keys(shown).map((name) => numberField(shown, name, { min: 1, required: true }))}
      </>
    ),
    run: saving(queue, shown, ({ edited }) => numbersOf(edited)),
  };
}

export function changeDelivery({ queue, rateLimit, maxPerGroup = 1, tenants, maxPerTenant }: ListedQueue): Action {
  const shown = {
    messages: String(rateLimit?.messages ?? ""),
    seconds: String(rateLimit?.seconds ?? 1),
    maxPerGroup: String(maxPerGroup),
    maxPerTenant: String(maxPerTenant ?? ""),
  };
  return {
    verb: "Change delivery",
    question: `Change how ${queue} delivers`,
    details: (
      <>
        <p>The rate limit holds for all consumers together. Leave its number of jobs empty to have none.</p>
        {numberField(shown, "messages", { min: 1 })}
        {numberField(shown, "seconds", { min: 1, required: true })}
        {numberField(shown, "maxPerGroup", { min: 1, required: true })}
        {tenants && numberField(shown, "maxPerTenant", { min: 1 })}
      </>
    ),
    run: saving(queue, shown, ({ edited, current }) => {
      const { messages, seconds, ...others } = numbersOf(edited);
      if (messages === undefined && seconds === undefined) return others;
      const rate = {
        messages: messages === undefined ? current.rateLimit?.messages : messages,
        seconds: seconds ?? current.rateLimit?.seconds ?? Number(shown.seconds),
      };
      if (!rate.messages && seconds !== undefined) throw missing("messages", "seconds");
      return { ...others, rateLimit: rate.messages ? rate : null };
    }),
  };
}

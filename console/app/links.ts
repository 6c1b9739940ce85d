/** A view's URL is in the fragment, such as `#/queues/orders?text=coffee`. */

import type { Message } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";

export type Query = Readonly<Record<string, string | undefined>>;

export const withoutEmpty = (query: Query): Query =>
  Object.fromEntries(Object.entries(query).filter(([, value]) => value));

export function linkTo(path: readonly string[], query: Query = {}): string {
  return withQuery(`#/${path.map(encodeURIComponent).join("/")}`, withoutEmpty(query));
}

/** Names, xids and sequences need no decoding. */
export function currentPlace(): { readonly path: readonly string[]; readonly query: Query } {
  const [, path = "", search] = /^#([^?]*)(.*)$/s.exec(location.hash) ?? [];
  return { path: path.split("/").filter(Boolean), query: Object.fromEntries(new URLSearchParams(search)) };
}

/** The current view with a changed query. */
export function linkWith(changes: Query): string {
  const { path, query } = currentPlace();
  return linkTo(path, { ...query, ...changes });
}

/** Without an entry in the history, and at once: a field that shows the query must not lag behind the keys. */
export function replaceQuery(changes: Query): void {
  history.replaceState(null, "", linkWith(changes));
  dispatchEvent(new Event("hashchange"));
}

/** The page of a job. With the time and the queue of its send, that page still finds the job's runs after it has ended. */
export const linkToMessage = (
  queue: string,
  job: Pick<Message, "sequence" | "messageId" | "enqueuedAt" | "firstEnqueuedAt" | "deadLetter">,
): string =>
  linkTo(["queues", queue, job.sequence], {
    id: job.messageId,
    sent: job.firstEnqueuedAt ?? job.deadLetter?.firstEnqueuedAt ?? job.enqueuedAt,
    from: job.deadLetter?.queue,
  });

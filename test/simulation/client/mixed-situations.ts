/** Finds the situations of mixed work, in which a message, an accept or bytes with the wrong part would change the result. */
import { parseDelivery } from "../../../shared/domain/delivery.ts";
import { MESSAGES_PER_BATCH } from "../../../shared/domain/limits.ts";
import { partXids } from "../../../shared/domain/pack.ts";
import type { Xid } from "../../../shared/domain/xid.ts";
import { batchId } from "../../../shared/records/keys.ts";
import type { Event, Send, Situation } from "./history.ts";

interface Part {
  /** The batch from which it accepts. */
  readonly batch: { readonly id: string; readonly queue: string } | undefined;
  readonly queues: readonly string[];
  /** The priorities of its messages for the queue with lanes. */
  readonly priorities: readonly number[];
  readonly isRolledBack: boolean;
}

interface PackBody {
  readonly accept?: string[];
  readonly enqueue: readonly { readonly queue: string; readonly messages: readonly { readonly priority?: number }[] }[];
  readonly parts: readonly [number, readonly string[]][];
}

export const mixedSituationsIn = (events: readonly Event[]): readonly Situation[] => {
  const calls = events.flatMap((event) => (event.what === "call" ? event.line : []));
  const packs = dividedPacksIn(calls);
  const hasPair = (matters: (a: Part, b: Part) => boolean): boolean =>
    packs.some((parts) => parts.some((a, i) => parts.slice(i + 1).some((b) => matters(a, b))));
  const differ = (a: Part, b: Part): boolean => a.isRolledBack !== b.isRolledBack;
  const found: readonly (readonly [Situation, boolean])[] = [
    [
      "a sender and a later consumer of one pack ended differently",
      hasPair((a, b) => differ(a, b) && a.batch === undefined && b.batch !== undefined),
    ],
    [
      "parts of a pack with several batches for a queue ended differently",
      packs
        .map((parts) => parts.flatMap((part) => part.queues.flatMap((queue) => (queue === "archive" ? part : []))))
        .some((owners) => owners.slice(MESSAGES_PER_BATCH).some((late, i) => differ(late, owners[i] ?? late))),
    ],
    [
      "a part that shares its batch of a queue with a byte limit committed alone",
      hasPair(
        (a, b) => a.batch?.queue === "orders" && a.batch.id === b.batch?.id && !(a.isRolledBack && b.isRolledBack),
      ),
    ],
    [
      "parts of a pack with different priorities ended differently",
      // The lanes put the message of the later part first.
      hasPair((a, b) => differ(a, b) && Math.min(...a.priorities) < Math.max(...b.priorities)),
    ],
    ["concurrent transactions of one process shared a group", hasConcurrent(events, "group")],
    ["concurrent transactions of one process shared a key", hasConcurrent(events, "key")],
  ];
  return found.flatMap(([name, isReached]) => (isReached ? name : []));
};

/** The packs of which a part was rolled back, and so the others were ended one by one. */
const dividedPacksIn = (calls: readonly string[]): readonly (readonly Part[])[] => {
  const rolledBack = new Set(calls.map((line) => /^POST \/dtx\/(\S+)\/rollback .* → 200/.exec(line)?.[1]));
  return calls.flatMap((line) => {
    const [, xid = "", body = "{}"] = /^POST \/dtx\/(\S+)\/prepare (.*) → 200/.exec(line) ?? [];
    const xids = partXids(xid as Xid);
    if (!xids.some((part) => rolledBack.has(part))) return [];
    const { accept = [], enqueue, parts }: PackBody = JSON.parse(body);
    const orders = enqueue.flatMap(({ queue, messages }) => (queue === "orders" ? messages : []));
    const partOf = ([accepts, queues]: (typeof parts)[number], i: number): Part => {
      const batch = accepts === 0 ? undefined : parseDelivery(accept.shift() ?? "")?.batch;
      const isRolledBack = rolledBack.has(xids[i]);
      const own = orders.splice(0, queues.filter((queue) => queue === "orders").length);
      const priorities = own.flatMap(({ priority }) => priority ?? []);
      return { batch: batch && { id: batchId(batch), queue: batch.name }, queues, priorities, isRolledBack };
    };
    return [parts.map(partOf)];
  });
};

/** Whether a transaction has sent while another one of its process, with the same group or key, had sent and not yet committed. */
const hasConcurrent = (events: readonly Event[], field: "group" | "key"): boolean => {
  const ends = new Map(
    events.flatMap((one) => (one.what === "result" && one.result === "committed" ? [[one.transaction, one.n]] : [])),
  );
  const sends = events.filter(
    (one): one is Event & Send => one.what === "send" && one[field] !== undefined && ends.has(one.transaction),
  );
  return [...Map.groupBy(sends, (one) => `${one.who} ${one.queue} ${one[field]}`).values()].some((own) =>
    own.some((a) =>
      own.some((b) => a.transaction !== b.transaction && a.n < b.n && b.n < (ends.get(a.transaction) ?? 0)),
    ),
  );
};

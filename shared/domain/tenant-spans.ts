/**
 * A tenant at its limit may have any number of waiting batches, and a search must get past them without reading them. So the delay
 * index also has tenant spans. Such a span says only whose batches it has. No lease or settle makes that false, so nothing must
 * update it. A search skips the span while all these tenants are at their limits. Otherwise it reads the span, and may split it.
 *
 * | a span may also have          | because                                                                               |
 * | ----------------------------- | ------------------------------------------------------------------------------------- |
 * | delayed batches of any tenant | it ends when the first is due, or when a call ends a delay of its partition early     |
 * | jobs behind their key's retry | it ends with that retry, or after `KEY_RECHECK_MS`                                    |
 * | settled gaps (`horizon.ts`)   | a slow enqueue cuts its positions out, and the span has an end in case that call dies |
 *
 * A span keeps no groups. A tenant's message has none but its key, and the record of that group holds back the key's next job.
 */
import { KEY_RECHECK_MS, SPAN_MIN_BATCHES } from "./limits.ts";
import type { MessageBatch } from "./message-batch.ts";

export interface Positions {
  readonly from: number;
  /** The first position after them. */
  readonly to: number;
}

export interface TenantSpan extends Positions {
  /** When it must be read again. May be infinite. */
  readonly untilMs: number;
  /** The results of `limitedName`, sorted. */
  readonly tenants: readonly string[];
  /** It has batches that are in it because of a delay or a retry, and not because of their tenant. */
  readonly hasDelays: boolean;
}

export type Limited = Pick<MessageBatch, "tenantId" | "maxPerTenant">;

/** The batches of one tenant may name different limits. Without one, the queue's limit at the time of the search applies. */
export const limitedName = ({ tenantId = "", maxPerTenant }: Limited): string =>
  maxPerTenant === undefined ? tenantId : `${tenantId}:${maxPerTenant}`;

export const parseLimitedName = (name: string): Limited => {
  const [tenantId = "", limit] = name.split(":");
  return { tenantId, ...(limit !== undefined && { maxPerTenant: Number(limit) }) };
};

export const spanAt = (spans: readonly TenantSpan[], position: number): TenantSpan | undefined =>
  spans.find(({ from, to }) => from <= position && position < to);

/** Until when a job behind its key's retry may be skipped. Nothing tells the job's partition if an operator ends that retry early. */
export const keyUntilMs = (retryAtMs: number, nowMs: number): number => Math.min(retryAtMs, nowMs + KEY_RECHECK_MS);

/** The spans after a search has passed these pieces, each of which is one batch or one gap. Undefined unless that is worth a write. */
export const withPieces = (
  old: readonly TenantSpan[],
  pieces: readonly TenantSpan[],
): readonly TenantSpan[] | undefined => {
  const learnt = stretchesOf(pieces).flatMap((stretch) => (isWorthStoring(old, stretch) ? unite(stretch) : []));
  if (learnt.length === 0) return undefined;
  const joined = joinNeighbours([...learnt.reduce(without, old), ...learnt].toSorted((a, b) => a.from - b.from));
  // With too many spans, the new ones may have been joined to what they were split from.
  return textOf(joined) === textOf(old) ? undefined : joined;
};

export const without = (spans: readonly TenantSpan[], cut: Positions): readonly TenantSpan[] =>
  spans
    .flatMap((span) => [
      { ...span, to: Math.min(span.to, cut.from) },
      { ...span, from: Math.max(span.from, cut.to) },
    ])
    .filter(({ from, to }) => from < to);

const textOf = (spans: readonly TenantSpan[]): string =>
  spans.map(({ from, to, tenants }) => [from, to, tenants].join()).join(" ");

/** Splits the pieces wherever something else lies between two of them. */
const stretchesOf = (pieces: readonly TenantSpan[]): readonly (readonly TenantSpan[])[] => {
  const stretches: TenantSpan[][] = [];
  let end = -1;
  for (const piece of pieces.toSorted((a, b) => a.from - b.from)) {
    if (piece.from > end) stretches.push([]);
    stretches.at(-1)?.push(piece);
    end = Math.max(end, piece.to);
  }
  return stretches;
};

/** A piece is new if no span has it, or if its span names a tenant that has no batch in this stretch. */
const isWorthStoring = (old: readonly TenantSpan[], stretch: readonly TenantSpan[]): boolean => {
  const { from, to, tenants } = unite(stretch);
  const own = new Set(tenants);
  const asGood = old.filter((span) => span.tenants.every((tenant) => own.has(tenant)));
  const news = stretch.filter((piece) => spanAt(asGood, piece.from) === undefined);
  // Even a small hole between two spans costs each search a query.
  const fillsHole = news.length > 0 && spanAt(old, from - 1) !== undefined && spanAt(old, to - 1) !== undefined;
  return fillsHole || news.filter((piece) => piece.hasDelays || piece.tenants.length > 0).length >= SPAN_MIN_BATCHES;
};

/** Always safe for neighbours: the result is skipped only if each part would be. */
const unite = (spans: readonly TenantSpan[]): TenantSpan => ({
  from: spans.reduce((least, { from }) => Math.min(least, from), Number.POSITIVE_INFINITY),
  to: spans.reduce((most, { to }) => Math.max(most, to), 0),
  untilMs: spans.reduce((least, { untilMs }) => Math.min(least, untilMs), Number.POSITIVE_INFINITY),
  tenants: [...new Set(spans.flatMap(({ tenants }) => tenants))].toSorted(),
  hasDelays: spans.some(({ hasDelays }) => hasDelays),
});

/** Every search reads the index, so beyond this number, neighbours are joined. */
const FEW_SPANS = 64;

/** The index must fit into a record. Searches read the batches of the spans beyond these numbers. */
const MAX_SPANS = 1_000;
const MAX_NAMES = 10_000;

const namesIn = (spans: readonly TenantSpan[]): number => spans.reduce((sum, { tenants }) => sum + tenants.length, 0);

/** Joins the pair that loses least, for as long as that loses nothing or there are too many. */
const joinNeighbours = (sorted: readonly TenantSpan[]): readonly TenantSpan[] => {
  const spans = [...sorted];
  for (;;) {
    const losses = spans.map((span, i) => lossOf(span, spans[i + 1]));
    const least = Math.min(...losses);
    const areFew = spans.length <= FEW_SPANS && namesIn(spans) <= MAX_NAMES;
    if (least === Number.POSITIVE_INFINITY || (least > 0 && areFew)) break;
    const at = losses.indexOf(least);
    spans.splice(at, 2, unite(spans.slice(at, at + 2)));
  }
  while (spans.length > MAX_SPANS || namesIn(spans) > MAX_NAMES) spans.pop();
  return spans;
};

/** A span that ends early is read once in vain. One with a needless tenant may be read whenever that tenant has a free slot. */
const READS_FOR_A_TENANT = 100;

/** About how many positions searches will read in vain if these spans are joined. */
const lossOf = (a: TenantSpan, b: TenantSpan | undefined): number => {
  if (a.to !== b?.from) return Number.POSITIVE_INFINITY;
  if (a.tenants.join() !== b.tenants.join()) return READS_FOR_A_TENANT * (b.to - a.from);
  return a.untilMs === b.untilMs ? 0 : b.to - a.from;
};

/** A series is the messages of one group that a consumer has at the same time. One handler gets them, in order. */
import type { Leased } from "./leases.ts";

/** A message without a group is a series of its own. So is a dead letter, which doesn't wait for its group. */
export const seriesOf = (all: readonly Leased[]): readonly (readonly Leased[])[] => [
  ...Map.groupBy(all, (one) => groupOf(one) ?? one).values(),
];

const groupOf = ({ form }: Leased): string | undefined => (form.deadLetter === undefined ? form.group : undefined);

/** Divides messages into batches of up to `size` that split no series. Each batch keeps the order of the queue. */
export const batchesOf = (all: readonly Leased[], size: number): readonly (readonly Leased[])[] => {
  const batches: Leased[][] = [];
  for (const series of seriesOf(all)) {
    const last = batches.at(-1);
    if (last !== undefined && last.length + series.length <= size) last.push(...series);
    else batches.push([...series]);
  }
  const places = new Map(all.map((one, i) => [one, i]));
  return batches.map((batch) => batch.sort((a, b) => (places.get(a) ?? 0) - (places.get(b) ?? 0)));
};

/** Keeps each series of one batch in order, while its messages are handled in several parts. */
export class SeriesOrder {
  /** For each message, those before it in its series. The first of a series has no entry. */
  readonly #earlier = new Map<Leased, readonly Leased[]>();
  readonly #settled = new Set<Leased>();

  constructor(batch: readonly Leased[]) {
    for (const series of seriesOf(batch)) {
      for (const [i, one] of series.entries()) if (i > 0) this.#earlier.set(one, series.slice(0, i));
    }
  }

  /** These messages, and those that must be handled before them. */
  withEarlier(some: readonly Leased[]): ReadonlySet<Leased> {
    return new Set(some.flatMap((one) => [...(this.#earlier.get(one) ?? []), one]));
  }

  /** Whether a handler may get the message together with `part`. If not, an earlier one of its series will be delivered again. */
  allows(one: Leased, part: readonly Leased[]): boolean {
    return this.#earlier.get(one)?.every((earlier) => this.#settled.has(earlier) || part.includes(earlier)) ?? true;
  }

  /** The message was handled, and won't return. */
  noteSettled(one: Leased): void {
    this.#settled.add(one);
  }
}

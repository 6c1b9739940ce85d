import type { VNode } from "preact";
import { number } from "../parts.tsx";

interface Sample {
  readonly atMs: number;
  readonly depth: number;
  /** All messages so far. The sum of all queues has none. */
  readonly enqueued?: number | undefined;
}

/** By queue, since the page was opened: the service stores no depths. */
const history = new Map<string, readonly Sample[]>();
const KEPT_MS = 300_000;

/** No queue can have this name. */
export const ALL_QUEUES = "all queues";

export function record(queue: string, depth: number, total?: string): void {
  const atMs = Date.now();
  const kept = (history.get(queue) ?? []).filter((sample) => sample.atMs > atMs - KEPT_MS);
  history.set(queue, [...kept, { atMs, depth, enqueued: total === undefined ? undefined : Number(total) }]);
}

/** Longer than the longest pause between two readings. */
const RATE_MS = 60_000;

/** The messages that have arrived and left in the last minute, or since the page was opened, as rates. */
export function ratesOf(queue: string): Record<"in" | "out", string> {
  const samples = history.get(queue) ?? [];
  const last = samples.at(-1);
  const first = last && samples.find(({ atMs }) => atMs >= last.atMs - RATE_MS);
  if (first?.enqueued === undefined || last?.enqueued === undefined || last.atMs - first.atMs < 1_000) {
    return { in: "–", out: "–" };
  }
  const rate = (messages: number): string =>
    `${number(Math.round((Math.max(0, messages) * 60_000) / (last.atMs - first.atMs)))}/min`;
  const arrived = last.enqueued - first.enqueued;
  return { in: rate(arrived), out: rate(arrived - (last.depth - first.depth)) };
}

export const Depth = ({ queue, depth }: { readonly queue: string; readonly depth: number | string }): VNode => (
  <>
    {number(depth)}
    <Line queue={queue} />
  </>
);

export function Line({ queue }: { readonly queue: string }): VNode {
  const samples = history.get(queue) ?? [];
  const [first = { atMs: 0, depth: 0 }] = samples;
  const last = samples.at(-1) ?? first;
  const spanMs = last.atMs - first.atMs;
  const most = Math.max(1, ...samples.map(({ depth }) => depth));
  const step = 10 ** Math.floor(Math.log10(most));
  const top = (Math.floor(most / step) + 1) * step;
  const y = ({ depth }: Sample): number => 100 - (100 * depth) / top;
  const points = `${samples.map((one) => `${(100 * (one.atMs - first.atMs)) / (spanMs || 1)},${y(one)}`).join(" ")} 100,${y(last)}`;
  return (
    <svg
      class="small"
      viewBox="0 0 100 100"
      preserveAspectRatio="none"
      role="img"
      aria-label={`${queue}: from ${first.depth} to ${last.depth} jobs`}
    >
      <polygon points={`0,100 ${points} 100,100`} />
      <polyline points={points} />
    </svg>
  );
}

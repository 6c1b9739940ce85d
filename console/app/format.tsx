/** Times, durations and users' texts, as all views show them. */
import type { ComponentChildren, VNode } from "preact";
import type { Message } from "../../client/src/api.ts";
import { readProgress } from "../../shared/diagnosis/progress.ts";
import { reasonLine } from "../../shared/diagnosis/reasons.ts";
import { age } from "../../shared/diagnosis/words.ts";
import { nowMs } from "./api.ts";

const day = { month: "short", day: "numeric" } as const;
const clock = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" } as const;
const formats = {
  day: new Intl.DateTimeFormat("en", day),
  clock: new Intl.DateTimeFormat("en", clock),
  minute: new Intl.DateTimeFormat("en", { ...day, ...clock }),
  second: new Intl.DateTimeFormat("en", { ...day, ...clock, second: "2-digit" }),
  // A timer may be years away, and its schedule may have another zone.
  full: new Intl.DateTimeFormat("en", { ...day, ...clock, year: "numeric", timeZoneName: "short" }),
};

/** In the browser's time zone. A text from the address that is no time stays as it is. */
export const localTime = (time: string | number, form: keyof typeof formats = "minute"): string =>
  Number.isNaN(new Date(time).getTime()) ? String(time) : formats[form].format(new Date(time));

export const isoTime = (ms: number): string => new Date(ms).toISOString();

export const Time = ({ at, form }: { readonly at: string; readonly form?: "second" | "full" }): VNode => (
  <time dateTime={at} title={at}>
    {localTime(at, form)}
  </time>
);

const UNITS = [
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1_000],
] as const;

/** "40 ms", "2.5 s", "3.2 min". */
export function elapsed(ms: number | undefined): string {
  if (ms === undefined) return "–";
  const [unit, size] = UNITS.find((each) => ms >= each[1]) ?? ["ms", 1];
  return `${Math.round((10 * ms) / size) / 10} ${unit}`;
}

/** An error in one line, with its innermost cause. The rest of the reason, such as its stack, unfolds below it. */
export function Reason({ text, isOpen = false }: { readonly text: string; readonly isOpen?: boolean }): VNode {
  const [first, ...rest] = text.trim().split("\n");
  if (rest.length === 0) return <p class="reason">{first}</p>;
  const line = reasonLine(text, text.length);
  return (
    <details class="reason" open={isOpen}>
      <summary>{line}</summary>
      <pre>{line === first ? rest.join("\n") : text.trim()}</pre>
    </details>
  );
}

export function JobProgress({ progress, progressAt }: Pick<Message, "progress" | "progressAt">): ComponentChildren {
  if (progress === undefined) return "–";
  const { fraction, text } = readProgress(progress);
  return (
    <span class="job-progress">
      {fraction !== undefined && <progress aria-label="Progress of the job" value={fraction} />}
      <span>
        {text}
        {progressAt && " · "}
        {progressAt && <span class="hint unbroken">changed {age(progressAt, nowMs())} ago</span>}
      </span>
    </span>
  );
}

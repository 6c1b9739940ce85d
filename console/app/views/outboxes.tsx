import type { VNode } from "preact";
import type { CheckedOutboxes } from "../../../shared/diagnosis/outboxes.ts";
import { counted } from "../../../shared/diagnosis/words.ts";

/** More would push the queues off the screen. */
const SHOWN = 5;

export function Outboxes({ outboxes, note }: CheckedOutboxes): VNode {
  const all = outboxes.flatMap(({ digest, problems }) => problems.map((problem) => ({ digest, ...problem })));
  return (
    <>
      {all.slice(0, SHOWN).map(({ digest, problem, text, advice }) => (
        <p
          key={`${digest} ${problem}`}
          class={`notice ${problem === "silent-relay" || problem === "relay-trouble" ? "bad" : "warn"}`}
        >
          {text} {advice.split("`").map((part, i) => (i % 2 === 0 ? part : <code key={part}>{part}</code>))}
          {problem === "silent-relay" && (
            <>
              {" "}
              If it has stopped for good, run <code>cairn relay forget {digest}</code>.
            </>
          )}
        </p>
      ))}
      {all.length > SHOWN && (
        <p class="notice warn">
          <code>cairn queues --all</code> shows {counted(all.length - SHOWN, "more problem")} of outboxes.
        </p>
      )}
      {note !== undefined && <p class="notice">{note}</p>}
    </>
  );
}

import type { VNode } from "preact";
import type { CheckedOutboxes } from "../../../shared/diagnosis/outboxes.ts";
import { counted } from "../../../shared/diagnosis/words.ts";
import { withCode } from "./store.tsx";

/** More would push the queues off the screen. */
const SHOWN = 5;

export function Outboxes({ problems: all, note }: CheckedOutboxes): VNode {
  return (
    <>
      {all.slice(0, SHOWN).map(({ digest, problem, text, advice }) => (
        <p
          key={`${digest} ${problem}`}
          class={`notice ${problem === "silent-relay" || problem === "relay-trouble" ? "bad" : "warn"}`}
        >
          {text} {withCode(advice)}
          {problem === "silent-relay" && withCode(` If it has stopped for good, run \`cairn relay forget ${digest}\`.`)}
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

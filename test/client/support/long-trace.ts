/** Records what one delivery of a long job does, in order, so that a test can tell which of its parts have run again. */
import type { Message } from "../../../client/src/index.ts";

export type Trace = ("work" | "step" | "step after an abort" | "prepare")[];

/** A handler that does no slow work, and returns this last step. The caller adds the prepares to the trace. */
export const traced =
  <T, Tx>(trace: Trace, step: (message: Message<T>, tx: Tx) => unknown) =>
  (message: Message<T>) => {
    trace.push("work");
    return (tx: Tx): unknown => {
      trace.push(message.signal.aborted ? "step after an abort" : "step");
      return step(message, tx);
    };
  };

/** The slow work runs once, and no step begins after an abort or a prepare. */
export const isInOrder = (trace: Trace): boolean => /^(work(,step)*(,prepare)*)?$/.test(trace.join());

/** What a run of the clients records, in the order in which it happens. Each message has a unique name, which is its body. */
import type { Room } from "../mixed-work.ts";
import type { Fault } from "./network.ts";

/** Also the few runs of CI must reach these. */
export const situationsOfPacks = [
  "a pack committed whole",
  "a part committed alone",
  "a commit acquired messages",
  "the commit of a pack acquired messages",
  "a whole commit overtook an unpack",
  "an unpack overtook a whole commit",
  "a sender and a later consumer of one pack ended differently",
  "parts of a pack with several batches for a queue ended differently",
  "a part that shares its batch of a queue with a byte limit committed alone",
  "parts of a pack with different priorities ended differently",
  "concurrent transactions of one process shared a group",
  "concurrent transactions of one process shared a key",
] as const;

/** The same holds for these, in the runs of functions. */
export const situationsOfFunctions = ["a function collected", "a function left its rows to a collector"] as const;

/** And for these, in the runs with cancels. */
export const situationsOfCancels = (["a job", "a batch", "a pushed job", "a pushed batch"] as const).flatMap(
  (work) => [`a cancel in ${work}: cancelled`, `a cancel in ${work}: too-late`] as const,
);

/** And for these, in the runs with long jobs. */
export const situationsOfLongJobs = [
  "a last step repeated after a lost connection",
  "a last step repeated after a conflict",
  "a long job aborted during its slow work",
  "a long job rolled back after its prepare",
] as const;

/** And for these, in the runs with rounds. */
export const situationsOfRounds = [
  "a round committed whole",
  "a prepare of a round repeated",
  "a part of a round committed alone",
  "a part of a round given up",
  "an unstarted job returned",
  "a part of a round committed by a recovery",
  "a part of a round charged by a recovery",
  "an unstarted job returned by a recovery",
] as const;

/** And for these, in the runs with restores. */
export const situationsOfRestores = [
  "a repair removed a handled job",
  "a repair sent a lost job again",
  "a repair decided a branch",
] as const;

/** Rare situations. A search that never reaches one of them proves nothing about it. */
export const situations = [
  ...situationsOfPacks,
  ...situationsOfFunctions,
  ...situationsOfCancels,
  ...situationsOfLongJobs,
  ...situationsOfRounds,
  ...situationsOfRestores,
  "prepares shared a call",
  "commits shared a call",
  "a prepare refused in a shared call",
  "a pack refused",
  "a part rolled back",
  "a prepare of a pack repeated",
  "a part ended by another process",
  "a branch committed by another process",
  "a branch rolled back by another process",
  "a transaction with an unknown outcome",
  "a transaction refused by a full queue",
  "a send undone by a savepoint",
  "a send through an ORM",
  "a send in the application's own transaction",
  "a batch handled",
  "a batch failed",
  "a run failed",
  "a pushed batch handled",
  "a pushed batch failed",
  "an acquire accepted messages",
  "a lease renewed",
  "a lease lost during its handler",
  "a flush succeeded",
  "a row of the outbox set aside",
  "a statement waited for a lock",
  "a wait for a lock timed out",
  "an idle transaction timed out",
] as const;

export type Situation = (typeof situations)[number];

export interface Send {
  readonly what: "send";
  readonly transaction: string;
  readonly message: string;
  readonly queue: string;
  readonly group?: string;
  readonly key?: string;
  readonly priority?: number;
  /** Its process has `outbox: true`, or MySQL. */
  readonly hasOutbox: boolean;
  /** `undone`: a savepoint is rolled back over it and its row. `invalid`: the outbox must set it aside. */
  readonly fate?: "undone" | "invalid";
}

/** The slow work or the last step of one delivery begins, the database fails that step, or the signal aborts. */
export interface LongJob {
  readonly what: "long job";
  readonly message: string;
  readonly delivery: string;
  readonly part: "work" | "step" | "database fault" | "abort";
}

export type Happening =
  | LongJob
  /** A process sends a prepare that accepts these deliveries. It may arrive much later, or never. */
  | { readonly what: "prepare"; readonly deliveries: readonly string[] }
  /** The transaction has written the message's row, and is about to send it. */
  | Send
  /** The function of a `db.transaction` returns. Only now do its messages get their place. */
  | { readonly what: "return"; readonly transaction: string }
  /** What the caller was told. `aborted`: it has thrown itself, a queue was full, or it has broken a constraint. */
  | {
      readonly what: "result";
      readonly transaction: string;
      readonly result: "committed" | "aborted" | "failed" | "unknown";
      readonly error?: string;
    }
  | { readonly what: "handle"; readonly message: string; readonly isRowVisible: boolean }
  /** A handler without a transaction has succeeded. Its message may come again. */
  | { readonly what: "plainly handled"; readonly message: string }
  /** A call of `cancelJob` begins. No other message has this key. */
  | { readonly what: "cancel"; readonly message: string; readonly queue: string; readonly key: string }
  | { readonly what: "cancel answered"; readonly message: string; readonly answer: "cancelled" | "too-late" | "none" }
  /** At the end: `outcome` says that the job was cancelled. */
  | { readonly what: "shown cancelled"; readonly message: string }
  /** A flush that began when the history had `since` events has succeeded. Then the queue had the messages `found`. */
  | { readonly what: "flush"; readonly since: number; readonly queue: string; readonly found: readonly string[] }
  /** A process has rolled back the branch of another, so long after its prepare had arrived. */
  | { readonly what: "abort"; readonly xid: string; readonly ageMs: number }
  /** A process has prepared work of this stored pack again, and has asked for none of its parts. */
  | { readonly what: "overlooked"; readonly xid: string }
  | { readonly what: "call"; readonly line: string }
  /** An error that the client has passed to `onError`, or a warning. */
  | { readonly what: "report"; readonly line: string }
  | { readonly what: "fault"; readonly name: Fault }
  | { readonly what: "situation"; readonly name: Situation }
  /** An error that no fault explains. */
  | { readonly what: "bug"; readonly line: string }
  /** At the end: the sender's row, the row of a handler, or the message on its queue. The last two are in their order. */
  | { readonly what: "row" | "effect" | "drained"; readonly message: string }
  /** At the end: the history of its queue shows a run of it that is done. */
  | { readonly what: "shown done"; readonly message: string; readonly consumer: string | undefined }
  /** At the end: something that the clients should have finished. */
  | { readonly what: "unfinished"; readonly line: string }
  /** At the end: how many bytes a drained queue takes, compared with its limit. */
  | { readonly what: "room"; readonly queue: string; readonly room: Room }
  | { readonly what: "set aside"; readonly count: number };

/** `who` is one life of a process, and so one `db`. `atMs` counts from the beginning of the run. */
export type Event = Happening & { readonly n: number; readonly who: string; readonly atMs: number };

export type Note = (who: string, happening: Happening) => void;

export const described = ({ n, who, atMs, what, ...rest }: Event): string =>
  `#${n} ${who} ${atMs} ms: ${what} ${JSON.stringify(rest)}`;

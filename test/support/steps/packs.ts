import { randomBytes } from "node:crypto";
import type { Xid } from "../../../shared/domain/xid.ts";
import type { MessageInput } from "../http/shapes.ts";

export interface PartInput {
  /** A delivery id. */
  readonly accept?: string | undefined;
  readonly send?: readonly (readonly [queue: string, message: MessageInput])[];
}

export interface PackXids {
  readonly xid: Xid;
  readonly parts: readonly Xid[];
}

const hex = (byte: number): string => byte.toString(16).padStart(2, "0");

/** Not made by the service's code, so that the tests pin the format. */
export const packXids = (count: number, gtrid = randomBytes(20).toString("hex")): PackXids => {
  const stem = `1129467393.${gtrid}${hex(count)}`;
  return { xid: `${stem}.` as Xid, parts: Array.from({ length: count }, (_, i) => `${stem}${hex(i)}.` as Xid) };
};

/** The body of a pack's prepare. */
export const packBody = (parts: readonly PartInput[]) => {
  const byQueue = Map.groupBy(
    parts.flatMap(({ send = [] }) => send),
    ([queue]) => queue,
  );
  return {
    accept: parts.flatMap(({ accept }) => accept ?? []),
    enqueue: [...byQueue].map(([queue, own]) => ({ queue, messages: own.map(([, message]) => message) })),
    parts: parts.map(({ accept, send = [] }): [number, string[]] => [accept ? 1 : 0, send.map(([queue]) => queue)]),
  };
};

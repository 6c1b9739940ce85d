/** The URLs and ARNs of queues, and the branch that a URL may name. */
import { ACCOUNT } from "../../api/sqs.ts";
import { isName } from "../../domain/name.ts";
import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import type { SessionRef } from "../../domain/session.ts";
import { parseXid, type Xid } from "../../domain/xid.ts";
import type { SqsCall } from "./call.ts";
import { invalid, missing } from "./errors.ts";

export const urlOf = ({ endpoint }: SqsCall, queue: string): string => `${endpoint}/${ACCOUNT}/${queue}`;

export const arnOf = (region: string, queue: string): string => `arn:aws:sqs:${region}:${ACCOUNT}:${queue}`;

/** The last part of a URL or an ARN. */
export function nameIn(address: string): string {
  const bare = address.replace(/\/$/, "");
  return bare.slice(Math.max(bare.lastIndexOf("/"), bare.lastIndexOf(":")) + 1);
}

export function queueNameOf(call: SqsCall): string | Refusal {
  const parts = partsOf(call);
  return isRefusal(parts) ? parts : nameIn(parts[0] ?? "");
}

/** The address, the three parts of a branch, and one to notice that there are more. */
const partsOf = ({ parameters: { QueueUrl } }: SqsCall): readonly string[] | Refusal =>
  typeof QueueUrl === "string" && QueueUrl !== ""
    ? QueueUrl.split(";", 5)
    : missing("QueueUrl is required, as a string");

export interface InBranch {
  readonly xid: Xid | undefined;
  readonly session: SessionRef | undefined;
}

export const noBranch: InBranch = { xid: undefined, session: undefined };

/** A call that names a branch only in part is refused: it must not run outside of it. */
export function branchOf(call: SqsCall): InBranch | Refusal {
  const parts = partsOf(call);
  if (isRefusal(parts)) return parts;
  const { xid, session, "session-epoch": epoch } = call.headers;
  const inHeaders = Object.entries({ xid, session, epoch }).filter(([, value]) => value !== undefined);
  const [first, second = first] = [parts.slice(1), inHeaders.map((entry) => entry.join("="))]
    .filter((fields) => fields.length > 0)
    .map((fields) => fields.toSorted().join(";"));
  if (first === undefined) return noBranch;
  if (first !== second) return invalid("QueueUrl and the headers name different branches: use only one of them");
  const [, number, name = "", id = ""] = /^epoch=([1-9]\d{0,14});session=([^;]*);xid=([^;]*)$/.exec(first) ?? [];
  const parsed = parseXid(id);
  return parsed !== undefined && isName(name)
    ? { xid: parsed, session: { name, epoch: Number(number) } }
    : invalid(
        "name a branch as in <queue URL>;xid=1.6f.01;session=billing;epoch=3, or with all of the headers Xid, Session and Session-Epoch",
      );
}

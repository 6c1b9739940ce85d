import type { Exchange, Queue } from "../../client/src/index.ts";
import { isName, NAME_SHAPE } from "../../shared/domain/name.ts";
import { parseXid, XID_SHAPE } from "../../shared/domain/xid.ts";
import { Failure } from "../failure.ts";
import type { Service } from "./service.ts";

// No URL can contain the name `..`: it would lead to another route.

export const queuePath = (name: string): string => `/queues/${checkedName("a queue", name)}`;

export const queueOf = ({ cairn }: Service, name: string): Queue => cairn.queue(checkedName("a queue", name));

export const timerPath = (queue: string, key: string): string =>
  `${queuePath(queue)}/timers/${checkedName("a timer", key)}`;

export const exchangePath = (name: string): string => `/exchanges/${checkedName("an exchange", name)}`;

export const exchangeOf = ({ cairn }: Service, name: string): Exchange =>
  cairn.exchange(checkedName("an exchange", name));

export const sessionPath = (name: string): string => `/sessions/${checkedName("a session", name)}`;

export const branchPath = (xid: string): string => {
  if (parseXid(xid) === undefined) throw new Failure([`"${xid}" is not an xid: it ${XID_SHAPE}`]);
  return `/dtx/${xid}`;
};

const checkedName = (kind: string, name: string): string => {
  if (!isName(name)) throw new Failure([`"${name}" is not the name of ${kind}: it ${NAME_SHAPE}`]);
  return name;
};

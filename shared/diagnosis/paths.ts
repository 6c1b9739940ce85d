import { withQuery } from "../../client/src/query.ts";
import { TEXT_LENGTH } from "../domain/limits.ts";
import { isName, NAME_SHAPE } from "../domain/name.ts";
import { isTimerKey, KEY_IN_QUERY, shownKey } from "../domain/timer.ts";
import { parseXid, XID_SHAPE } from "../domain/xid.ts";

export class InvalidName extends Error {}

// No URL can contain the name `..`: it would lead to another route.

export const queuePath = (name: string): string => `/queues/${checkedName("a queue", name)}`;

export const timerPath = (queue: string, key: string): string => {
  if (!isTimerKey(key)) {
    throw new InvalidName(`${shownKey(key)} is not the key of a timer: it must have 1 to ${TEXT_LENGTH} characters`);
  }
  return `${queuePath(queue)}/timers/${isName(key) ? key : withQuery(KEY_IN_QUERY, { key })}`;
};

export const exchangePath = (name: string): string => `/exchanges/${checkedName("an exchange", name)}`;

export const sessionPath = (name: string): string => `/sessions/${checkedName("a session", name)}`;

export const isXid = (text: string): boolean => parseXid(text) !== undefined;

export const branchPath = (xid: string): string => {
  if (!isXid(xid)) throw new InvalidName(`"${xid}" is not an xid: it ${XID_SHAPE}`);
  return `/dtx/${xid}`;
};

export const checkedName = (kind: string, name: string): string => {
  if (!isName(name)) throw new InvalidName(`"${name}" is not the name of ${kind}: it ${NAME_SHAPE}`);
  return name;
};

/** The record of a session. `README.md` in this folder describes its attributes. */
import { SESSION_REMEMBERED_SECONDS } from "../domain/limits.ts";
import { isLasting, type OutboxEntry } from "../domain/outbox.ts";
import { DATABASE_SESSION_PREFIX, type Session, type SessionRef } from "../domain/session.ts";
import { integer, integerOrZero, json, oneOf } from "./item-reader.ts";
import { sessionKey, sessionListKey } from "./keys.ts";
import {
  attributes,
  atVersion,
  type Condition,
  check,
  hasValue,
  type Item,
  mustNotExist,
  type Path,
  put,
  update,
  type Value,
  type Write,
} from "./write.ts";

/** Also writes to the list of all sessions, if the session would outlive its entry there. */
export const writeSession = (before: Session | undefined, after: Session): readonly Write[] => [
  writeState(before, after),
  ...(after.listedUntilMs === before?.listedUntilMs ? [] : [listSession(after)]),
];

export const listSession = ({ name, listedUntilMs }: Session): Write =>
  put(sessionListKey(name), { ttl: Math.ceil(listedUntilMs / 1000) });

/** Creates the record, or updates the attributes of the epoch. Attributes of the session's commands are not changed. */
const writeState = (before: Session | undefined, after: Session): Write => {
  const key = sessionKey(after.name);
  if (before === undefined) return put(key, { ...sessionItem(after), ...commandsItem(after) }, mustNotExist);
  const remove: Path[] = [];
  if (isKept(after)) remove.push(["ttl"]);
  if (before.outbox !== undefined && after.outbox === undefined) remove.push(["ob"]);
  if (before.detachedEpochs.length > 0 && after.detachedEpochs.length === 0) remove.push(["det"]);
  if (before.keepsLog && !after.keepsLog) remove.push(["lg"]);
  const change = { set: attributes(sessionItem(after)), ...(remove.length > 0 && { remove }) };
  return update(key, change, atVersion(before.version));
};

/**
 * Allocates the id of the session's next command. Fails if the session has ended, or if another command took the id.
 */
export const allocateCommandId = (session: Session, nowMs: number): Write => ({
  ...update(
    sessionKey(session.name),
    { set: attributes<Value>({ nc: session.commands + 1, cl: true }) },
    ...mustBeAlive(session, nowMs),
    // If the session was removed from the list since it was read, it must be added again.
    ...(session.isIndexed ? [hasValue("cl", true)] : []),
    hasValue("nc", session.commands || undefined),
  ),
  // The conflicting write most likely takes the id.
  reloadsOnConflict: true,
});

/** Records that all commands are complete, unless another one was stored since the session was read. */
export const markIdle = ({ name, commands }: Session): Write =>
  update(sessionKey(name), { set: [[["dt"], commands]], remove: [["cl"]] }, hasValue("nc", commands));

/** Part of a transaction that must fail if the session has ended. */
export const checkSession = (ref: SessionRef, nowMs: number): Write =>
  check(sessionKey(ref.name), ...mustBeAlive(ref, nowMs));

const mustBeAlive = (ref: SessionRef, nowMs: number): readonly Condition[] => [
  hasValue("ep", ref.epoch),
  hasValue("st", "attached"),
  { is: "at-least", path: ["x"], value: nowMs + 1 },
];

const commandsItem = ({ commands, completedThrough, isIndexed }: Session): Item => ({
  ...(commands > 0 && { nc: commands }),
  ...(completedThrough > 0 && { dt: completedThrough }),
  ...(isIndexed && { cl: true }),
});

/**
 * A session that times out may never be closed, so its record has a time to live from the start. The exception is the one session
 * of each database: the client counts its epochs to notice a copy, however long ago the original has run.
 */
const isKept = ({ name, state, outbox }: Session): boolean =>
  (state === "attached" && name.startsWith(DATABASE_SESSION_PREFIX)) || isLasting(outbox);

const sessionItem = (session: Session): Readonly<Record<string, Value>> => ({
  v: session.version,
  ep: session.epoch,
  st: session.state,
  to: session.timeoutSeconds,
  x: session.expiresAtMs,
  li: session.listedUntilMs,
  ...(session.detachedEpochs.length > 0 && { det: JSON.stringify(session.detachedEpochs) }),
  ...(session.outbox && { ob: JSON.stringify(session.outbox) }),
  ...(session.keepsLog && { lg: true }),
  ...(!isKept(session) && { ttl: Math.ceil(session.expiresAtMs / 1000) + SESSION_REMEMBERED_SECONDS }),
});

export const readSession = (name: string, item: Item): Session => ({
  name,
  version: integer(item, "v"),
  epoch: integer(item, "ep"),
  state: oneOf(item, "st", ["attached", "detached", "expired"]),
  timeoutSeconds: integer(item, "to"),
  expiresAtMs: integer(item, "x"),
  detachedEpochs: "det" in item ? (json(item, "det") as [number, number][]) : [],
  commands: integerOrZero(item, "nc"),
  completedThrough: integerOrZero(item, "dt"),
  isIndexed: item.cl === true,
  listedUntilMs: integerOrZero(item, "li"),
  ...("ob" in item && { outbox: json(item, "ob") as OutboxEntry }),
  ...(item.lg === true && { keepsLog: true }),
});

/** Finds in the calls of a run how the rounds of consumers have ended. */
import { partsOf } from "../../client/support/crowd.ts";
import type { Event, Situation } from "./history.ts";

export function* roundSituationsIn(events: readonly Event[]): Generator<Situation> {
  /** The process that has prepared each round, and each of its parts. */
  const owners = new Map<string, string>();
  const rounds = new Set<string>();
  for (const event of events) {
    if (event.what !== "call") continue;
    const [, xid = "", verb, body = ""] = /^POST \/dtx\/(\S+)\/(\w+) (.*)→ 200/.exec(event.line) ?? [];
    if (verb === "prepare" && body.includes('"early":')) {
      if (rounds.has(xid)) yield "a prepare of a round repeated";
      rounds.add(xid);
      for (const one of [xid, ...partsOf(xid)]) owners.set(one, event.who);
    }
    if (!owners.has(xid) || verb === "prepare" || event.line.includes('"remembered":true')) continue;
    const isOwn = owners.get(xid) === event.who;
    if (rounds.has(xid)) yield "a round committed whole";
    else if (verb === "commit")
      yield isOwn ? "a part of a round committed alone" : "a part of a round committed by a recovery";
    else if (body.includes('"countDelivery":false'))
      yield isOwn ? "an unstarted job returned" : "an unstarted job returned by a recovery";
    else yield isOwn ? "a part of a round given up" : "a part of a round charged by a recovery";
  }
}

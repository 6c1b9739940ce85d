import type { Body } from "../../../api/description.ts";
import { ENTRIES_PER_ANSWER } from "../../../domain/limits.ts";
import type { Session, SessionView } from "../../../domain/session.ts";
import { isoTime, listEnd } from "./fields.ts";

export const sessionResponse = ({ name, epoch, timeoutSeconds, expiresAtMs }: Session) => ({
  session: name,
  epoch,
  timeoutSeconds,
  expiresAt: isoTime(expiresAtMs),
});

export const sessionViewResponse = ({
  session,
  state,
  branches,
  unreadable,
  openCommands,
}: SessionView): Body<"session"> => ({
  ...sessionResponse(session),
  state,
  branches: branches.slice(0, ENTRIES_PER_ANSWER),
  ...listEnd(unreadable.slice(0, Math.max(0, ENTRIES_PER_ANSWER - branches.length))),
  ...(branches.length + unreadable.length > ENTRIES_PER_ANSWER && { more: true }),
  incompleteCommands: String(openCommands),
});

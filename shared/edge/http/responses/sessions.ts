import type { Body } from "../../../api/description.ts";
import { ENTRIES_PER_ANSWER } from "../../../domain/limits.ts";
import type { ListedOutbox } from "../../../domain/outbox.ts";
import type { Session, SessionView } from "../../../domain/session.ts";
import { isoTime, listEnd } from "./fields.ts";

export const sessionResponse = ({ name, epoch, timeoutSeconds, expiresAtMs }: Session) => ({
  session: name,
  epoch,
  timeoutSeconds,
  expiresAt: isoTime(expiresAtMs),
});

export const outboxResponse = (outbox: ListedOutbox): Body<"outboxPage">["outboxes"][number] => {
  const { id, name, reportedAtMs, waiting, setAside, more, oldestAgeSeconds, isStuck, relay, isSilent } = outbox;
  const { digest, sender, trouble = "none" } = outbox;
  return {
    id,
    digest,
    name,
    ...(sender !== undefined && { sender }),
    ...(trouble !== "none" && { trouble }),
    reportedAt: isoTime(reportedAtMs),
    waiting,
    setAside,
    more,
    oldestAgeSeconds,
    stuck: isStuck,
    ...(relay && {
      relay: {
        periodSeconds: relay.periodSeconds,
        heardAt: isoTime(relay.heardAtMs),
        silent: isSilent,
        ...(relay.sender !== undefined && { sender: relay.sender }),
      },
    }),
  };
};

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
  ...(session.keepsLog && { keepsLog: true }),
});

import type { Session } from "../../client/src/api.ts";
import { sessionState } from "../../shared/diagnosis/descriptions.ts";
import { listSessions } from "../../shared/diagnosis/diagnosis.ts";
import { branchesOf } from "../../shared/diagnosis/pages.ts";
import { sessionPath } from "../../shared/diagnosis/paths.ts";
import {
  abandonSession,
  effectOfSessionEnd,
  lastKeepAlive,
  leasesLine,
  leasesOfSessions,
  mayEnd,
} from "../../shared/diagnosis/sessions.ts";
import { counted } from "../../shared/diagnosis/words.ts";
import { facts, paragraphs, type Report } from "../service/report.ts";
import type { Service } from "../service/service.ts";
import { typed } from "../service/typed.ts";
import { textTable } from "../text-table.ts";

/** Without `isAll`, a longer table would hide the first ones. */
const ROWS = 20;

/** The attached sessions, and ended ones with unfinished transactions or commands. Those with the most work come first. */
export const showSessions = async (service: Service, isAll: boolean): Promise<Report> => {
  const { sessions, unreadable } = await listSessions(service);
  const shown = isAll ? sessions : sessions.slice(0, ROWS);
  const [first] = shown;
  const rows = shown.map(({ session, state, expiresAt, unfinishedBranches, hasIncompleteCommands }) => [
    session,
    sessionState({ state, expiresAt }, service.nowMs()),
    String(unfinishedBranches),
    hasIncompleteCommands ? "pending" : "-",
  ]);
  return {
    data: { sessions, unreadable },
    text: paragraphs(
      rows.length === 0
        ? "No session is attached, and none has unfinished transactions or commands."
        : textTable([["session", "state", "transactions", "commands"], ...rows]),
      shown.length < sessions.length &&
        `${counted(sessions.length - shown.length, "more session")}: ${typed("sessions", [], { all: true })}`,
      unreadable.length > 0 && `These sessions can't be read: ${unreadable.join(", ")}`,
    ),
    next: [first && { command: typed("session", [first.session]), does: "see its transactions, or end it" }],
  };
};

/** One session, its leases, the branches that it has started, and its commands. */
export const showSession = async (service: Service, name: string): Promise<Report> => {
  const session: Session = await service.call("GET", sessionPath(name));
  const { prepared, active } = await branchesOf(service, name);
  const branches = [...prepared, ...active];
  const [first] = branches;
  const keptAlive = lastKeepAlive(session, service.nowMs());
  return {
    data: { ...session, started: branches.map(({ xid, state }) => ({ xid, state })) },
    text: facts([
      [name, sessionState(session, service.nowMs())],
      keptAlive !== undefined && ["last keep-alive", keptAlive],
      keptAlive !== undefined && ["leases", leasesLine(await leasesOfSessions(service), name, service.nowMs())],
      ["pending commands", session.incompleteCommands],
      ...branches.map(({ xid, state }) => ["transaction", `${xid}  ${state}`] as const),
    ]),
    next: [
      first && { command: typed("in-doubt", [first.xid]), does: "see what this transaction does" },
      mayEnd(session, active) && {
        command: typed("session", [name], { end: true }),
        does: `only if its client is gone: end it, which ${await effectOfSessionEnd(service, name)}`,
      },
    ],
  };
};

/** Ends a session whose process is gone, before its timeout does. */
export const endSession = async (service: Service, name: string): Promise<Report> => {
  const session = await service.call<Session>("GET", sessionPath(name));
  const effect = await effectOfSessionEnd(service, name);
  // A repeated call must not end the session of a process that has attached since.
  const isReplaced = !(await abandonSession(service, session));
  return {
    data: { session: name, ended: true },
    text: paragraphs(
      `Session ${name} is ended. That ${effect}.`,
      isReplaced && "A client has attached to it again since then.",
    ),
  };
};

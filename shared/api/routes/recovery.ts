import type { Descriptions } from "../description.ts";
import { recoverQuery, recoveryBody } from "../requests/recovery.ts";

export const branchListRoutes = {
  "dtx/recover": {
    call: "GET /dtx",
    confirms: true,
    scopes: ["transact", "operate"],
    reserved: "api/recovery",
    tableAccess: "read",
    query: recoverQuery,
    summary: "List branches",
    description: [
      "`state=prepared` lists prepared and heuristically completed branches: the `recover` call of X/Open XA. `contradicted` marks one whose manager has asked for the opposite of an operator's decision. `state=active` lists all others, each with its `deadline`; one that is `deciding` has none, because its outcome is stored and being applied. `unreadable` lists branches whose record can't be read.",
      "`xidPrefix` lists only branches whose xid begins with this text. Callers that begin their xids alike find their own branches this way, without reading those of others. A branch that was made in one call has no `session`.",
    ],
    responses: { 200: ["A page. All pages together list each branch exactly once.", "branchPage"] },
  },
} as const satisfies Descriptions;

export const recoveryRoutes = {
  recovery: {
    call: "POST /recovery",
    scopes: ["transact", "operate"],
    reserved: "api/recovery",
    audited: true,
    body: recoveryBody,
    summary: "Recover the whole store, page by page",
    description: [
      "Finishes branches whose outcome is decided, rolls back unprepared branches that have timed out or whose session is gone, and lists branches in doubt. It never decides a prepared branch. It can be repeated, and run several times at once.",
      "`more` without a `cursor` means that other processes are working on some of the branches: call again later.",
    ],
    responses: { 200: ["What this page finished, rolled back and found in doubt.", "recoveryPage"] },
  },
} as const satisfies Descriptions;

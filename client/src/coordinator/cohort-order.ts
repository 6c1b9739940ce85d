import { closeMembers, isHandleOf, whileMembersRun } from "../cohorts/members.ts";
import type { Connection } from "../http/connection.ts";
import type { Work } from "./branch.ts";
import { requireCohort } from "./cohort-counts.ts";

/**
 * Makes the call that takes a transaction's work to Cairn, in such a way that no final job can come early: after the other sends of the
 * members that it removes, and before the end of the members whose handles it uses. If `call` has not begun, an error has changed nothing.
 */
export const inCohortOrder = <R>(connection: Connection, work: Work, call: () => Promise<R>): Promise<R> => {
  const { memberHandles = [], awaitedCohorts = [] } = work;
  const ending = work.accepted.flatMap(({ signal }) => signal ?? []);
  const ofOthers = memberHandles.filter((cohort) => !isHandleOf(ending, cohort)).map((cohort) => ({ cohort }));
  return whileMembersRun(ofOthers, () => {
    const earlier = closeMembers(ending);
    if (earlier === undefined && awaitedCohorts.length === 0) return call();
    return Promise.all([earlier, ...awaitedCohorts.map((id) => requireCohort(connection, id))]).then(call);
  });
};

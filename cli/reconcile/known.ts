/** What a store has of the transactions in a log. */
import { xidOf } from "../../client/src/xid-format.ts";
import { packOf } from "../../shared/domain/pack.ts";
import type { Xid } from "../../shared/domain/xid.ts";
import { readBranch } from "../../shared/records/branch.ts";
import { readOutcome } from "../../shared/records/expiring.ts";
import { branchKey, outcomeKey } from "../../shared/records/keys.ts";
import type { Store } from "../../shared/store/port.ts";

interface Named {
  readonly gtrid: string;
}

/** The xid under which a branch is repeated. Its own may be that of a part, which only a pack can have. */
export const xidOfRepeat = (gtrid: string): Xid => `${xidOf(gtrid)}01` as Xid;

/** For each record, the state of its own branch, and that of its repetition. */
export const findBranches = (store: Store, records: readonly Named[]) =>
  Promise.all([findKnown(store, records, (gtrid) => xidOf(gtrid) as Xid), findKnown(store, records, xidOfRepeat)]);

/** For each record, what the store has of its branch, if anything. A part may be in a pack. An expired outcome counts, too. */
async function findKnown(
  store: Store,
  records: readonly Named[],
  xidFor: (gtrid: string) => Xid,
): Promise<readonly ("prepared" | "committed" | undefined)[]> {
  const namesOf = ({ gtrid }: Named): readonly Xid[] => [xidFor(gtrid), packOf(xidFor(gtrid)) ?? []].flat();
  const xids = [...new Set(records.flatMap(namesOf))];
  const branches = await store.readAll(xids.map(branchKey));
  // Afterwards, because a running service replaces a branch with its outcome.
  const outcomes = await store.readAll(xids.map(outcomeKey));
  const stateOf = (xid: Xid): "prepared" | "committed" | undefined => {
    const [branch, outcome] = [branches[xids.indexOf(xid)], outcomes[xids.indexOf(xid)]];
    if (branch !== undefined) return "preparedAtMs" in readBranch(branch).state ? "prepared" : undefined;
    return outcome !== undefined && readOutcome(outcome).outcome === "committed" ? "committed" : undefined;
  };
  return records.map((record) => namesOf(record).map(stateOf).find(Boolean));
}

/** The status of a store, and the choice of the most up-to-date store among several. */
import { counterDistance, latestSerial } from "./counter.ts";
import type { RestoreDocument } from "./restore.ts";

export type StoreRole = "primary" | "replica";

/**
 * `empty`: no queue was ever declared, and the store was never in a cluster. `clean`: nothing has changed since its
 * orderly shutdown.
 */
export type StoreState = "empty" | "dirty" | "clean";

/** A store of the cluster. */
export interface Member {
  readonly storeId: string;
  readonly table: string;
  /** The table's endpoint, if it differs from the AWS settings. */
  readonly endpoint?: string;
  readonly region?: string;
  readonly role: StoreRole;
  readonly state: "in-sync" | "joining" | "away";
  /** The last `configChange` that this member has stored. */
  readonly told?: bigint;
}

/** Counters are unsigned 64-bit integers. A field that does not apply is null. */
export interface StoreStatus {
  readonly storeId: string | null;
  readonly clusterId: string | null;
  readonly changeCounter: bigint;
  readonly configChange: bigint | null;
  readonly configId: string | null;
  readonly changeCounterAtConfigChange: bigint | null;
  /** `primary` for a store that is not in a cluster. */
  readonly role: StoreRole;
  readonly state: StoreState;
  readonly shutdownId: string | null;
  readonly changeCounterAtShutdown: bigint | null;
  readonly members: readonly Member[];
  /** ISO 8601. */
  readonly readAt: string;
  /** Only if the store was restored from a backup. */
  readonly restore?: RestoreDocument;
}

/**
 * The JSON form of a store's status, as returned by `GET /store/status` and exported to files. Counters are decimal
 * strings.
 */
export const statusDocument = (status: StoreStatus) => ({
  ...status,
  changeCounter: String(status.changeCounter),
  configChange: decimal(status.configChange),
  changeCounterAtConfigChange: decimal(status.changeCounterAtConfigChange),
  changeCounterAtShutdown: decimal(status.changeCounterAtShutdown),
  members: status.members.map(memberDocument),
});

/** Unknown fields are left out. */
export const memberDocument = ({ told, ...member }: Member) => ({
  ...member,
  ...(told !== undefined && { told: String(told) }),
});

const decimal = (counter: bigint | null): string | null => (counter === null ? null : String(counter));

/** Enqueues and dequeues since the last configuration change, modulo 2^64; null if the store was never in a cluster. */
export const changesSince = (status: StoreStatus): bigint | null =>
  status.changeCounterAtConfigChange === null
    ? null
    : counterDistance(status.changeCounterAtConfigChange, status.changeCounter);

/** A store that was shut down cleanly becomes dirty with the next change, whatever its record says. */
export const effectiveState = (status: StoreStatus): StoreState =>
  status.state === "clean" && !isClean(status) ? "dirty" : status.state;

/** `name` is the store's id, or the place it was read from if it has none. */
export interface Candidate {
  readonly name: string;
  readonly status: StoreStatus;
}

export type StoreComparison =
  "best" | "equal" | "older configuration" | "fewer changes" | "never in a cluster" | "empty" | "not comparable";

/**
 * Why stores cannot be compared.
 * - `clusters`: they belong to different clusters.
 * - `split`: two stores made the same configuration change separately (split brain).
 * - `circle`: their configuration changes are spread over more than half of the number range, so none is the latest.
 * - `no-cluster`: none was ever in a cluster, so they have no common history.
 */
export type Incomparable = "clusters" | "split" | "circle" | "no-cluster";

/** `verdicts` has the order of the candidates; names are sorted. */
export type Identified =
  | { readonly outcome: "best"; readonly best: string; readonly verdicts: readonly StoreComparison[] }
  | {
      readonly outcome: "equal";
      readonly best: string;
      readonly equal: readonly string[];
      readonly verdicts: readonly StoreComparison[];
    }
  | {
      readonly outcome: "not-comparable";
      readonly because: Incomparable;
      /** Groups of stores that are comparable with each other. A store that loses in any case is in no group. */
      readonly groups: readonly (readonly string[])[];
      readonly verdicts: readonly StoreComparison[];
    };

/**
 * Selects the most up-to-date store, independent of the order of the candidates.
 * - A store that was never in a cluster loses to every store that was.
 * - Stores of different clusters, or of both sides of a split, are refused.
 * - The latest `configChange` wins, then the most changes since it. Otherwise the stores are equal.
 * - Stores that the same orderly shutdown made clean are equal, and rank with the best of them.
 * - If none was ever in a cluster, empty stores lose. Several non-empty ones are refused, unless the same shutdown made
 *   them clean or they are the same store, read twice.
 */
export const identify = (candidates: readonly Candidate[]): Identified => {
  if (candidates.length === 0) throw new Error("there is no store to choose from");
  const clustered = candidates.filter(({ status }) => wasInCluster(status));
  if (clustered.length > 0) return choose(candidates, clustered);
  const filled = candidates.filter(({ status }) => status.state !== "empty");
  if (filled.length === 0) return answer(candidates, candidates);
  const groups = groupConnected(filled, (a, b) => haveSameShutdown(a, b) || isSameReading(a.status, b.status));
  return groups.length > 1 ? refuse(candidates, groups, "no-cluster") : answer(candidates, filled);
};

const choose = (all: readonly Candidate[], clustered: readonly Candidate[]): Identified => {
  const byCluster = () => groupsBy(clustered, ({ clusterId }) => String(clusterId));
  const bySide = () => groupsBy(clustered, ({ configChange, configId }) => `${configChange} ${configId}`);
  if (anyPair(clustered, (a, b) => a.clusterId !== b.clusterId)) return refuse(all, byCluster(), "clusters");
  const isSplit = (a: StoreStatus, b: StoreStatus) => a.configChange === b.configChange && a.configId !== b.configId;
  if (anyPair(clustered, isSplit)) return refuse(all, bySide(), "split");
  const latest = latestSerial(clustered.map(({ status }) => status.configChange ?? 0n));
  if (latest === undefined) return refuse(all, bySide(), "circle");
  const newest = clustered.filter(({ status }) => status.configChange === latest);
  const since = newest.map(({ status }) => changesSince(status) ?? 0n);
  const first = newest.filter((_, i) => since.every((other) => (since[i] ?? 0n) >= other));
  return answer(
    all,
    clustered.filter((candidate) => first.some((one) => one === candidate || haveSameShutdown(one, candidate))),
    latest,
  );
};

/** The fields of the cluster are either all set or all null. */
const wasInCluster = (status: StoreStatus): boolean => status.configChange !== null;

const isClean = (status: StoreStatus): boolean =>
  status.state === "clean" && status.shutdownId !== null && status.changeCounter === status.changeCounterAtShutdown;

/** Whether the same shutdown made both of them clean. */
const haveSameShutdown = ({ status: a }: Candidate, { status: b }: Candidate): boolean =>
  isClean(a) && isClean(b) && a.shutdownId === b.shutdownId;

/**
 * Whether this is the same store, read twice. With another counter it may have another history, such as a restored
 * copy.
 */
const isSameReading = (a: StoreStatus, b: StoreStatus): boolean =>
  a.storeId !== null && a.storeId === b.storeId && a.changeCounter === b.changeCounter;

/** Whether any two stores have this symmetric relation. Stores that the same shutdown made clean are skipped. */
const anyPair = (candidates: readonly Candidate[], relation: (a: StoreStatus, b: StoreStatus) => boolean): boolean =>
  candidates.some((a, i) =>
    candidates.slice(i + 1).some((b) => !haveSameShutdown(a, b) && relation(a.status, b.status)),
  );

const answer = (all: readonly Candidate[], winners: readonly Candidate[], latest?: bigint): Identified => {
  const names = [...new Set(winners.map(({ name }) => name))].toSorted();
  const [best = ""] = names;
  const verdicts = all.map((candidate): StoreComparison => {
    if (winners.includes(candidate)) return candidate.name === best ? "best" : "equal";
    const { status } = candidate;
    if (!wasInCluster(status)) return status.state === "empty" ? "empty" : "never in a cluster";
    return status.configChange === latest ? "fewer changes" : "older configuration";
  });
  return names.length === 1 ? { outcome: "best", best, verdicts } : { outcome: "equal", best, equal: names, verdicts };
};

const refuse = (
  all: readonly Candidate[],
  groups: readonly (readonly Candidate[])[],
  because: Incomparable,
): Identified => {
  const verdicts = all.map((candidate): StoreComparison => {
    if (groups.some((group) => group.includes(candidate))) return "not comparable";
    return candidate.status.state === "empty" ? "empty" : "never in a cluster";
  });
  const names = groups.map((group) => group.map(({ name }) => name).toSorted());
  return {
    outcome: "not-comparable",
    because,
    groups: names.toSorted((a, b) => (a.join("\n") < b.join("\n") ? -1 : 1)),
    verdicts,
  };
};

const groupsBy = (candidates: readonly Candidate[], key: (status: StoreStatus) => string) => [
  ...Map.groupBy(candidates, ({ status }) => key(status)).values(),
];

/** Splits the candidates into connected components of the relation. */
const groupConnected = (
  candidates: readonly Candidate[],
  areRelated: (a: Candidate, b: Candidate) => boolean,
): readonly (readonly Candidate[])[] =>
  candidates.reduce<readonly (readonly Candidate[])[]>((groups, one) => {
    const mine = groups.filter((group) => group.some((other) => areRelated(one, other)));
    return [...groups.filter((group) => !mine.includes(group)), [one, ...mine.flat()]];
  }, []);

/** Turns what runs have shown on the wire into cases. */
import { hash } from "node:crypto";
import { byDialect } from "../support/sql/database.ts";
import { type Case, type FaultKind, flows, nameOf, RESETS, STALLS, timeouts, timeoutsIn } from "./cases.ts";
import type { Seen } from "./faults.ts";
import { CONNECT } from "./protocol.ts";

/** After a fault, so many statements count as its handling, even if an undisturbed run has them too. */
const NEXT_STATEMENTS = 3;

/** The other statements are the ORM's own business. On PostgreSQL, a slow order can leave its transaction open for the client to find. */
const SWEPT_WITHIN = byDialect({ postgres: /orders|cairn_outbox/, mysql: /cairn_(outbox|send)/ });

const SEED = Number(process.env.SEED ?? 1);

/**
 * Each statement of an undisturbed run meets each timeout, and each kind of fault. All combinations of the two would take twice as
 * long, so they are tried only at the application's own statement and at each COMMIT, unless `triesAll` is set. Elsewhere, the
 * timeouts take turns with stalls of the request and of the answer, and the seed says which begins.
 */
export function firstFaults({ adapter, flow }: Case, undisturbed: readonly Seen[], triesAll: boolean): readonly Case[] {
  const all = timeoutsIn(adapter, flow);
  const withTurns = all.filter((timeout) => timeouts[timeout].faults.length > 1 && !timeouts[timeout].at);
  return all.flatMap((timeout) => {
    const { faults, at } = timeouts[timeout];
    const turn = withTurns.length > 1 ? withTurns.indexOf(timeout) : -1;
    return sweptIn(flow, undisturbed).flatMap(({ label, count, text, freeTable }, position) => {
      if (at?.test(text) === false) return [];
      const inTurn: readonly unknown[] = turn < 0 ? faults : [STALLS[(SEED + turn + position) % 2], ...RESETS];
      return faults
        .filter((kind) => triesAll || /orders|commit;?$/i.test(text) || inTurn.includes(kind))
        .filter((kind) => kind !== "lock" || freeTable !== undefined)
        .map((kind) => ({ adapter, flow, timeout, faults: [{ kind, label, count }] }));
    });
  });
}

function sweptIn(name: Case["flow"], all: readonly Seen[]): readonly Seen[] {
  const { call, outbox, isFunction } = flows[name];
  if (call === "within") return all.slice(0, endOfFirst(all)).filter(({ text }) => SWEPT_WITHIN.test(text));
  // A server's hand-over has a flow of its own. It may or may not begin before the call returns.
  return call !== "flush" && outbox && !isFunction ? all.slice(0, endOfFirst(all)) : all;
}

const endOfFirst = (all: readonly Seen[]): number => all.findIndex(({ text }) => /\bcommit;?$/i.test(text)) + 1;

/** A case that has run, with the statements that have followed its fault. */
export interface Handled {
  readonly first: Case;
  readonly after: readonly Seen[];
  readonly undisturbed: readonly Seen[];
}

/**
 * A stall and a reset at each statement with which the client handles a first fault. Many first faults are handled alike, so the seed
 * chooses one of them for each timeout and such statement, in a server and in a function.
 */
export function secondFaults(handled: readonly Handled[]): readonly Case[] {
  const all = handled.flatMap(({ first, after, undisturbed }) =>
    after
      .filter(
        ({ label, count }, at) =>
          count === 1 && (at < NEXT_STATEMENTS || !undisturbed.some((one) => one.label === label)),
      )
      .filter(({ label }, at) => label !== CONNECT || at < NEXT_STATEMENTS)
      .flatMap(({ label }) =>
        [...STALLS, ...RESETS].map(
          (kind): Case => ({ ...first, faults: [...first.faults, { kind, label, count: 1 }] }),
        ),
      ),
  );
  const isStall = (kind: FaultKind | undefined) => kind?.startsWith("stalled");
  return oneOfEach(all, ({ flow, timeout, faults: [, second] }) => [
    flows[flow].isFunction,
    timeout,
    second?.label,
    isStall(second?.kind),
  ]);
}

/**
 * The flows are the client's, so the drivers try them whole. An adapter sees only statements, and most of those occur in many flows.
 * So with an ORM, a statement meets each timeout and fault in one of its flows, in a server and in a function. In each other flow,
 * it meets one fault. Savepoints and `within` have code of their own in the adapters.
 */
export function withoutRepeats(all: readonly Case[]): readonly Case[] {
  if (all.some(({ adapter }) => adapter === "pg" || adapter === "mysql2")) return all;
  const distinct = oneOfEach(all, ({ flow, timeout, faults: [first] }) => {
    const { call, nests, isFunction } = flows[flow];
    return [call === "within", nests, isFunction, timeout, first?.kind, first?.label];
  });
  const placeOf = ({ flow, faults: [first] }: Case) => [flow, first?.label, first?.count];
  const reached = new Set(distinct.map((one) => placeOf(one).join()));
  return [...distinct, ...oneOfEach(all, placeOf).filter((one) => !reached.has(placeOf(one).join()))];
}

/** CI tries one case of each flow, and a stall or a lock that outlasts each timeout. A long job's case must repeat its last step. */
export const sampleOfFirsts = (all: readonly Case[]): readonly Case[] => {
  const outlasting = all.filter(({ faults: [first] }) => /^(stalled|lock)/.test(String(first?.kind)));
  const telling = all.filter((one) => !flows[one.flow].isLong || resetsLastWrite(one));
  return [
    ...new Set([...oneOfEach(telling, ({ flow }) => [flow]), ...oneOfEach(outlasting, ({ timeout }) => [timeout])]),
  ];
};

const resetsLastWrite = ({ flow, faults: [first] }: Case): boolean =>
  /^reset/.test(String(first?.kind)) &&
  String(first?.label).match(flows[flow].outbox ? /into cairn_outbox|^with recorded/ : /orders/) !== null;

export const sampleOfSeconds = (all: readonly Case[]): readonly Case[] =>
  oneOfEach(all, ({ faults: [, second] }) => [second?.kind]);

/** The seed chooses one case of each group. */
function oneOfEach(cases: readonly Case[], groupOf: (one: Case) => readonly unknown[]): readonly Case[] {
  const rank = (one: Case): string => hash("sha1", `${SEED} ${nameOf(one)}`);
  const groups = Map.groupBy(cases, (one) => groupOf(one).join());
  return [...groups.values()].map((group) => group.reduce((best, one) => (rank(one) < rank(best) ? one : best)));
}

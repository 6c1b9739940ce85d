/** The results of jobs. The job of key k runs. In a pack, that of key l runs, too. */
import { expect } from "vitest";
import { expectOk } from "../../../support/steps/moves.ts";
import { packBody } from "../../../support/steps/packs.ts";
import { acceptWith, failWith, withValues } from "../../../support/steps/results.ts";
import { accept, call, commit, enqueue, onePhase, prepare, purge, reject, release, rollback, wait } from "../acts.ts";
import { type Audit, faults, orders, type Scenario } from "../scenario.ts";
import { dead, leased, messages, queue } from "../scenes.ts";
import { P, P0, P1, X } from "../state.ts";
import { atFormat } from "./packs.ts";

const running = [queue("q", [1], {}, { key: "k" }), leased("q", 1, 10)];
const withDeadLetters = [queue("q", [1], dead, { key: "k" }), leased("q")];
const both = [atFormat, queue("q", [1], {}, { key: "k" }), enqueue("q", messages(1, { key: "l" })), leased("q", 2)];

const work = (ids: readonly string[]) => withValues(ids, ["K", "L"]);
const succeed = call("POST /deliveries/accept", (c, { ids }) => acceptWith(c, String(ids[0]), "K"));
const giveUp = call("POST /deliveries/reject", (c, { ids }) => failWith(c, "reject", String(ids[0]), "no use"));
const pack = prepare(P, (ids) => ({ ...packBody(ids.map((id) => ({ accept: id }))), ...work(ids) }));
/** It waits, so that it can look again after a conflict. */
const outcome = call("GET /queues/{queue}/outcomes", (c) => c.outcome("q", "k", { waitSeconds: 3 }));

/** Before the drain, a job is pending or has this ending. So no fault separates a settle from its result. */
const endsAs = (endings: Readonly<Record<string, string>>): { readonly audit: Audit } => ({
  audit: {
    async beforeDrain({ client, scheduler, scene }) {
      // Some cases let days pass, and a result expires.
      if (scheduler.nowMs - scene.nowMs > 86_400_000) return;
      for (const [key, ending] of Object.entries(endings)) {
        const { state, value, reason } = expectOk(await client.outcome("q", key));
        expect(["pending", ending]).toContain(value ?? reason ?? state);
      }
    },
  },
});
const done = endsAs({ k: '"K"' });

/** The drain accepts without results what a rollback has returned. */
const neverDone = (key: string): { readonly audit: Audit } => ({
  audit: {
    afterDrain: async ({ client }) => expect(expectOk(await client.outcome("q", key)).state).toBe("gone"),
  },
});

export const ofResults: readonly Scenario[] = [
  faults("with a result", running, succeed, done),
  faults("with a result", withDeadLetters, giveUp, endsAs({ k: "no use" })),
  faults("whose dead letter is its result", withDeadLetters, reject, endsAs({ k: "no use" })),
  faults("with a result", running, prepare(X, work), neverDone("k")),
  faults("with a result", [running, prepare(X, work)], commit(), done),
  faults("with a result", [running, prepare(X, work)], rollback(), neverDone("k")),
  faults("with a result, in one phase", running, onePhase(X, work), done),
  faults("of a pack with results", [both, pack], commit(P), endsAs({ k: '"K"', l: '"L"' })),
  faults("of a part with a result", [both, pack], commit(P0), { audit: { ...done.audit, ...neverDone("l").audit } }),
  faults("of a result", [running, prepare(X, work), commit()], outcome),
  faults("of a job without a result", [running, accept], outcome),
  faults(
    "of an expired job, whose result it stores",
    [queue("q", [1], dead, { key: "k", ttlSeconds: 5 }), wait(6)],
    outcome,
  ),
  orders("outcome / accept with a result", running, [outcome, succeed]),
  orders("outcome / commit of a result", [running, prepare(X, work)], [outcome, commit()]),
  orders(
    "outcome / rollback of a result, and a purge",
    [running, prepare(X, work)],
    [outcome, [rollback(), purge("q")]],
  ),
  orders("outcome / an unpack of results", [both, pack], [outcome, [rollback(P1), commit(P0)]]),
  orders("outcome / a dead letter without a result", withDeadLetters, [outcome, reject]),
  orders("accept with a result / release", running, [succeed, [release, purge("q"), outcome]]),
];

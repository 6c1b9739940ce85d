/** Queues with tenants. A call may write to several partitions that it has chosen itself, and must reach all or none. */

import { withTenants } from "../../../support/steps/tenants.ts";
import { acquire, commit, declare, deleteQueue, enqueue, keyed, onePhase, prepare, redrive, reject } from "../acts.ts";
import type { Tolerance } from "../judge.ts";
import { faults, orders, type Scenario } from "../scenario.ts";
import { dead, large, leased, messages, queue, workWith } from "../scenes.ts";
import { X, Y } from "../state.ts";
import { byMessage } from "../tolerances.ts";
import { atFormat } from "./packs.ts";

const tenants = withTenants({ partitions: 3 });

const ofBoth = [...messages(1, { tenant: "a" }, "a"), ...messages(1, { ...large, tenant: "b" }, "b"), ...messages(1)];
/** More records than one transaction takes. */
const withKeys = messages(50).map((message, i) => ({ ...message, key: message.body, tenant: `t${i % 2}` }));
const flood = messages(30, { tenant: "flood" }, "f");

const given = [queue("b", [], tenants), enqueue("b", messages(2, { tenant: "b" }, "o"))];
const prepared = prepare(X, workWith(ofBoth));
const failing = [
  queue("d"),
  declare("q", { ...tenants, ...dead, leaseSeconds: 50 }),
  enqueue("q", messages(2, { tenant: "a" })),
];

const limited = [
  queue("q", [], { ...tenants, maxPerTenant: 2 } as typeof tenants),
  enqueue("q", messages(3, { tenant: "a" })),
];

const namesIn = (value: unknown): readonly string[] => JSON.stringify(value ?? []).match(/\b[a-z]\d\d\b/g) ?? [];

const withinLimit: Tolerance = {
  because: "an interrupted or a concurrent acquire may leave a slot unused: no more messages run, and none is lost",
  allows: ({ responses, messages }, references) =>
    namesIn(responses).length <= 2 &&
    new Set(namesIn(responses)).size === namesIn(responses).length &&
    references.some((one) => namesIn(one.messages).every((name) => namesIn(messages).includes(name))),
};

const scenarios: readonly Scenario[] = [
  faults("of tenants", given, keyed(enqueue("b", ofBoth))),
  faults("of tenants, in steps", given, keyed(enqueue("b", withKeys)), { isLarge: true }),
  faults("of tenants", [given, prepared], commit()),
  faults("of tenants, in one phase", given, onePhase(X, workWith(ofBoth))),
  faults("of tenants, in steps", [given, prepare(X, () => ({ ...workWith(withKeys)([]), inSteps: true }))], commit(), {
    isLarge: true,
  }),
  faults("of tenants", given, acquire("b", 2), { tolerates: [byMessage] }),
  faults("with a limit for each tenant", limited, acquire("q", 3), { tolerates: [withinLimit] }),
  orders("acquire / acquire, with a limit for each tenant", limited, [acquire("q", 2), acquire("q", 2)], {
    tolerates: [withinLimit],
  }),
  faults("of a tenant", [failing, leased("q", 2)], reject),
  faults("of a tenant", [failing, leased("q", 2), reject], redrive("d")),
  orders("enqueue / a flood, of tenants", given, [enqueue("b", ofBoth), enqueue("b", flood)]),
  orders("commit / a flood, of tenants", [given, prepared], [commit(), enqueue("b", flood)]),
  orders("commit / commit, of tenants", [given, prepared, prepare(Y, workWith(flood))], [commit(), commit(Y)]),
  orders("commit / the same again, of tenants", [given, prepared], [commit(), commit()]),
  orders("commit / deletion of the queue, of tenants", [given, prepared], [commit(), deleteQueue("b")]),
];

export const ofTenants: readonly Scenario[] = scenarios.map((one) => ({ ...one, given: [atFormat, ...one.given] }));

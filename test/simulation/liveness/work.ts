/** What the senders send, and when. A job's body says how its handler behaves. */
import type { MessageInput } from "../../support/http/shapes.ts";
import type { Chance } from "../history/random.ts";

export interface Send {
  readonly atMs: number;
  readonly messages: readonly MessageInput[];
}

export const SENDING_MS = 60_000;

/** A tenant always names the same limit. The others have that of the queue. */
export const OWN_LIMITS: Readonly<Record<string, number>> = { "flood-0": 1, "flood-1": 2, "owner-0": 1 };

export const planSends = (chance: Chance, hasReminders = false): readonly Send[] =>
  [hasReminders ? reminders : floods, bursts, updates].flatMap((plan) => plan(chance));

const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

const of = (tenant: string) => ({ tenant, ...(tenant in OWN_LIMITS && { maxPerTenant: Number(OWN_LIMITS[tenant]) }) });

const delayed = (chance: Chance, oneIn: number) => chance.isOneIn(oneIn) && { delaySeconds: chance.whole(1, 90) };

/** Long jobs, in more records than a pick list has. A slow flood arrives one by one, between the jobs of others. */
const floods = (chance: Chance): readonly Send[] =>
  times(chance.whole(2, 3), (flood) => {
    const [perSend, withinMs] = chance.of<[number, number]>([
      [1, SENDING_MS / 2],
      [1, 3_000],
      [30, 3_000],
    ]);
    const [hasKeys, delayOneIn] = [perSend > 1 || chance.isOneIn(3), chance.of([10, 1_000])];
    return times(120 / perSend, (send) => ({
      atMs: chance.whole(0, withinMs),
      messages: times(hasKeys ? perSend : chance.of([1, 1, 1, 2]), (i) => ({
        body: "long",
        ...of(`flood-${flood}`),
        ...(hasKeys && { key: `export ${flood} ${send} ${i}` }),
        ...delayed(chance, delayOneIn),
      })),
    }));
  }).flat();

/** Delayed jobs with keys. Each has a short job beside it, which leaves a gap. */
const reminders = (chance: Chance): readonly Send[] =>
  times(200, (i) => ({
    atMs: chance.whole(0, SENDING_MS),
    messages: [
      { body: "flaky", key: `reminder ${i}`, delaySeconds: chance.whole(40, 400), ...of(`user-${i % 20}`) },
      { body: "short", ...of(`user-${i % 20}`) },
    ],
  }));

/** Many small tenants at once, some of which reach their limits, and a few jobs without a tenant. */
const bursts = (chance: Chance): readonly Send[] =>
  times(5, (burst) => ({
    atMs: chance.whole(0, SENDING_MS),
    messages: times(chance.of([1, 10, 50]), () => ({
      body: chance.of(["short", "short", "short", "flaky", "long"]),
      priority: chance.of([4, 4, 4, 9]),
      ...(chance.isOneIn(8)
        ? chance.of([{}, { group: "ordered", priority: 4 }])
        : of(`small-${burst}-${chance.whole(1, 20)}`)),
      ...delayed(chance, 8),
    })),
  }));

/** A few keys are sent again and again, with changing tenants and priorities. */
const updates = (chance: Chance): readonly Send[] =>
  times(50, () => {
    const sender = !chance.isOneIn(6) && of(`owner-${chance.whole(0, 4)}`);
    const job = { body: "flaky", key: `row ${chance.whole(1, 10)}`, priority: chance.of([0, 4, 9]) };
    return { atMs: chance.whole(0, SENDING_MS), messages: [{ ...job, ...sender, ...delayed(chance, 15) }] };
  });

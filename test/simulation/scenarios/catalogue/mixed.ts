/**
 * Generated work for packs and keys, which changes with `SEED`. The judge compares a case with undisturbed runs of the same code, so it
 * can't see a mistake that each run makes. These scenarios therefore have an audit, which knows the right result from the work alone.
 */
import { expect } from "vitest";
import type { MessageInput } from "../../../support/http/shapes.ts";
import { browseAll, expectOk } from "../../../support/steps/moves.ts";
import { packBody, packXids } from "../../../support/steps/packs.ts";
import { Chance } from "../../history/random.ts";
import {
  anyKey,
  jobFieldsOf,
  KEYS,
  type MixedPart,
  type MixedQueue,
  mixedParts,
  mixedQueues,
  ofAnySize,
  roomOf,
  shuffled,
} from "../../mixed-work.ts";
import { commit, enqueue, keyed, prepare, rollback, together } from "../acts.ts";
import { type Acts, type Audit, faults, orders, type Scenario } from "../scenario.ts";
import { leased, queue } from "../scenes.ts";
import { seed } from "../settings.ts";
import { X } from "../state.ts";
import { atFormat } from "./packs.ts";

const chance = new Chance(seed);
let names = 0;
const newName = (): string => `m${++names}`;

const queues = Object.keys(mixedQueues) as readonly MixedQueue[];
const declared: Acts = [atFormat, queues.map((name) => queue(name, [], mixedQueues[name] as object))];

/** A message that is on its queue before the pack. */
interface Stored {
  readonly queue: MixedQueue;
  readonly body: string;
}

const packScenarios = (name: string, isBulk: boolean): readonly Scenario[] => {
  const batchOf = (queue: MixedQueue, count: number): readonly Stored[] =>
    Array.from({ length: count }, () => ({ queue, body: ofAnySize(chance, newName()) }));
  const batches = [batchOf("sized", chance.whole(3, 4)), batchOf(chance.of(["plain", "lanes"]), 2)];
  // The last message of each batch stays.
  const accepted = batches.flatMap((batch) => batch.slice(0, -1));
  const parts = mixedParts(chance, newName, accepted, isBulk);
  const { xid, parts: xids } = packXids(parts.length, "0d".repeat(20));
  const given = [
    declared,
    batches.map((batch) => {
      const [{ queue }] = batch as [Stored];
      const messages = batch.map(({ body }) => ({ body }));
      return [enqueue(queue, messages), leased(queue, batch.length - 1, 10)];
    }),
    prepare(xid, (ids) =>
      packBody(
        parts.map(({ accept, sends }) => ({
          accept: accept && ids[accepted.indexOf(accept)],
          send: sends.flatMap(({ queue, bodies, ...fields }) =>
            bodies.map((body, i) => [queue, { body, ...jobFieldsOf(fields, i) }] as const),
          ),
        })),
      ),
    ),
  ];
  const options = { isLarge: true, audit: auditOfPack(batches.flat(), parts, xids) } as const;
  const [one = xid, other = xid, ...rest] = shuffled(chance, xids);
  return [
    // Whatever went with the wrong part shows in one of these.
    ...xids.map((part, i) => orders(`the commit of only part ${i} of ${name}`, given, [commit(part)], options)),
    faults(`of a part of ${name}`, given, commit(one), options),
    orders(
      `commits / a rollback, of parts of ${name}`,
      given,
      [together([], [one, ...rest]), rollback(other)],
      options,
    ),
    orders(`whole commit / the commit of a part, of ${name}`, given, [commit(xid), commit(other)], options),
  ];
};

/** Each queue has what the committed parts have sent and have not accepted, and has counted the bytes of exactly these messages. */
const auditOfPack = (
  stored: readonly Stored[],
  parts: readonly MixedPart<Stored>[],
  xids: readonly string[],
): Audit => ({
  async afterDrain({ client }, { branches = {}, messages = [] }) {
    const committed = parts.filter((_, i) => branches[xids[i] ?? ""] === "committed");
    const due = [
      ...stored.filter((message) => !committed.some(({ accept }) => accept === message)),
      ...committed.flatMap(({ sends }) =>
        sends.flatMap(({ queue, bodies }) => bodies.map((body) => ({ queue, body }))),
      ),
    ];
    for (const name of queues) {
      const found = messages.flatMap((drained) => drained[name] ?? []).map((summary) => summary.split(" ")[0]);
      const wanted = due.flatMap(({ queue, body }) => (queue === name ? body : []));
      expect(found.toSorted(), `the messages of ${name}`).toEqual(wanted.toSorted());
    }
    const room = await roomOf(async (body) => (await client.enqueue("sized", [{ body }])).status === 201);
    expect(room, "the room of the empty queue").toBe("exact");
  },
});

const keyScenarios = (): readonly Scenario[] => {
  const someKeys = (): readonly MessageInput[] =>
    Array.from({ length: chance.whole(3, 5) }, () => ({ body: ofAnySize(chance, newName()), ...anyKey(chance) }));
  const given = [declared, enqueue("lanes", someKeys()), leased("lanes")];
  const work = { enqueue: [{ queue: "lanes", messages: someKeys() }] };
  const options = { isLarge: true, audit: auditOfKeys } as const;
  return [
    faults("with mixed keys and priorities", given, keyed(enqueue("lanes", someKeys())), options),
    faults("with mixed keys and priorities", [given, prepare(X, () => work)], commit(), options),
  ];
};

/** Each key leads to all of its waiting messages, and to no other. */
const auditOfKeys: Audit = {
  async beforeDrain({ client }) {
    const all = await browseAll(client, "lanes");
    for (const key of KEYS) {
      const { messages } = expectOk(await client.findKey("lanes", key));
      // A list of the queue leaves out the leased messages.
      const found = messages.flatMap(({ body, state }) => (state === "running" ? [] : body));
      const wanted = all.flatMap((message) => (message.key === key ? message.body : []));
      expect(found.toSorted(), `the messages of key ${key}`).toEqual(wanted.toSorted());
    }
  },
};

export const ofMixedWork: readonly Scenario[] = [
  ...packScenarios("a mixed pack", false),
  ...packScenarios("a mixed pack with several batches", true),
  ...keyScenarios(),
];

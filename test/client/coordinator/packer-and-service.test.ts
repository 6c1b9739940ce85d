/** The client counts the records of a pack without the service's code. If it counts too few, the service refuses its full packs. */
import { expect, it } from "vitest";
import type { MessageInput } from "../../../client/src/api.ts";
import { newGtrid } from "../../../client/src/coordinator/branch.ts";
import { Packer } from "../../../client/src/coordinator/packer.ts";
import { Cairn } from "../../../client/src/index.ts";
import { keepResult } from "../../../client/src/results.ts";
import { BRANCHES_PER_CALL } from "../../../client/src/sending/limits.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { countsOf, expectOk, newQueue, take } from "../../support/steps/moves.ts";

const service = await useHttpApi();

/** Each kind of message that a pack takes, with the settings that give it the most records. Its name is unique. */
const kinds: readonly (readonly [string, (name: string, i: number) => Partial<MessageInput>, object])[] = [
  [
    "tenants with delays",
    (tenant, i) => ({ tenant, ...(i % 2 ? { ttlSeconds: 600 } : { delaySeconds: 600 }) }),
    { tenants: true },
  ],
  ["tenants", (tenant) => ({ tenant, maxPerTenant: 1 }), { tenants: true }],
  ["tenants of a queue with limits", (tenant) => ({ tenant }), { tenants: true, maxPerTenant: 1 }],
];

it.each(kinds)("the service commits the client's fullest pack of results and %s", async (_, fieldsOf, settings) => {
  const c = service.client;
  const [source, queue] = [await newQueue(c, [], settings), await newQueue(c, [], settings)];
  for (let i = 0; i < BRANCHES_PER_CALL; i++)
    expectOk(
      await c.enqueue(source, [{ body: "", key: `k${i}`, ...("tenants" in settings && { tenant: `t${i}` }) }]),
      201,
    );
  const candidates = (await take(c, source, BRANCHES_PER_CALL, 600)).map(({ deliveryId }, part) => {
    const { signal } = new AbortController();
    keepResult(signal, deliveryId);
    const sent = [0, 1, 2, 3].map((i) => ({
      target: { queue },
      message: { body: "", ...fieldsOf(`n${part}-${i}`, i) },
    }));
    return { gtrid: newGtrid("0123abcd0123abcd"), work: { accepted: [{ deliveryId, queue: source, signal }], sent } };
  });
  const packer = new Packer(new Cairn({ url: service.baseUrl }).connection, new AbortController().signal);
  const chosen = packer.choose(candidates);
  expect(chosen.length, "the records limit the pack").toBeLessThan(candidates.length);

  const pack = packer.prepare(chosen);
  expect(await pack.answer).toBeUndefined();
  await Promise.all(chosen.map((_, i) => pack.commit(pack.part(i).gtrid)));
  await expect.poll(() => countsOf(c, source)).toMatchObject({ leased: candidates.length - chosen.length, held: 0 });
});

/** What a caller learns of jobs that a redrive moves to another queue, or leaves behind. */
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { acceptWith } from "../../support/steps/results.ts";

const service = await useHttpApi();
const c = service.client;
const create = async (settings = {}) => new Cairn({ url: service.baseUrl }).queue(await newQueue(c, [], settings));

it("a wait follows its own job through two moves, past another job of the key", async () => {
  const [first, second, third] = [await create(), await create({ tenants: true }), await create()];
  await first.send("moved", { key: "k", tenant: "a" });
  await third.send("other", { key: "k" });
  const waiting = first.outcome("k", { waitSeconds: 100 });
  await first.redrive({ to: second.name });
  await second.redrive({ to: third.name });
  expect(await first.outcome("k", { waitSeconds: 0 })).toEqual({ state: "pending" });

  for (const value of ["other", "moved"]) {
    expectOk(await acceptWith(c, String(idsOf(await take(c, third.name))[0]), value));
  }
  await third.send("later", { key: "k" });
  expect(await waiting).toEqual({ state: "done", value: "moved" });
  expect(await first.outcome("k")).toEqual({ state: "done", value: "moved" });
});

it("a moved job is gone once its new queue is deleted", async () => {
  const [from, to] = [await create(), await create()];
  await from.send("moved", { key: "k" });
  await from.redrive({ to: to.name });
  await to.delete();

  expect(await from.outcome("k")).toEqual({ state: "gone", reason: `a redrive has moved it to queue ${to.name}` });
});

it("delayed messages count as left if the redrive would otherwise move them", async () => {
  const dead = await create();
  const queue = await create({ deadLetterQueue: dead.name });
  await queue.send("fails");
  expectOk(await c.reject(idsOf(await take(c, queue.name))));
  expectOk(await c.release(idsOf(await take(c, dead.name)), { delaySeconds: 3_600 }));
  await dead.sendAll([{ body: "later", delaySeconds: 3_600 }, { body: "now" }]);

  expect(await dead.redrive()).toEqual({ redriven: 0, left: 1 });
  expect(await dead.redrive({ to: queue.name })).toEqual({ redriven: 1, left: 2 });
});

/** A request with an idempotency key stalls before any of its calls to the table, and its repetition overtakes it. */
import { randomUUID } from "node:crypto";
import { expect, it } from "vitest";
import {
  bind,
  declareExchange,
  deleteExchange,
  listBindings,
  unbind,
} from "../../../shared/broker/exchanges/exchanges.ts";
import type { Idempotency } from "../../../shared/broker/messages/batches/idempotency.ts";
import { declareQueue, deleteQueue } from "../../../shared/broker/queues/queues.ts";
import { attachSession, getSession } from "../../../shared/broker/sessions/sessions.ts";
import { defaultSettings } from "../../../shared/domain/queue.ts";
import { freshName } from "../../support/steps/messages.ts";
import { aroundStore } from "../../support/tables/around-store.ts";
import { type TestCall, useTable } from "../../support/tables/table.ts";

const table = useTable();

type Request = (call: TestCall, name: string, idempotency: Idempotency) => Promise<unknown>;

const bindingOf = (name: string) => ({ exchange: name, queue: name, key: "" });

async function create(name: string) {
  await declareQueue(table.call(), name, defaultSettings);
  await declareExchange(table.call(), name, { type: "fanout", alternateExchange: null });
  await bind(table.call(), bindingOf(name), {});
}

/** Yields a name and both answers for each place of the stall. After the repetition, what is missing is created again. */
async function* overtaken(request: Request) {
  for (let stallAt = 0; ; stallAt++) {
    const [name, call, answers] = [freshName("name"), table.call(), [] as unknown[]];
    const idempotency = { principal: "p", key: randomUUID(), hash: "h" };
    await create(name);
    let calls = 0;
    const store = aroundStore(call.store, async (_, next) => {
      if (calls++ !== stallAt) return next();
      answers.push(await request(table.call(), name, idempotency));
      await create(name);
      return next();
    });
    answers.push(await request({ ...call, store: { ...store, receipt: call.store.receipt } }, name, idempotency));
    if (calls <= stallAt) return void expect(stallAt).toBeGreaterThan(2);
    yield { name, answers };
  }
}

it("an attach raises the epoch once", async () => {
  for await (const { name, answers } of overtaken((call, name, key) => attachSession(call, name, 300, key))) {
    const first = { session: { epoch: 1 } };
    expect([...answers, await getSession(table.call(), name)]).toMatchObject([first, first, first]);
  }
});

const deleted = { kind: "deleted" };

it.each<[string, Request, unknown]>([
  ["a queue", (call, name, key) => deleteQueue(call, name, { ifEmpty: false, ifUnused: false }, key), undefined],
  ["an exchange", deleteExchange, deleted],
  ["a binding", (call, name, key) => unbind(call, bindingOf(name), key), deleted],
])("the deletion of %s succeeds both times, and spares a new one", async (_, request, success) => {
  for await (const { name, answers } of overtaken(request)) {
    expect(answers).toEqual([success, success]);
    expect(await listBindings(table.call(), name, { limit: 10 })).toMatchObject({ bindings: [{ queue: { name } }] });
  }
});

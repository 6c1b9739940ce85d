// tags: not-on-postgres-store
/** What a limited token must not learn from the calls that it may make. */

import { expect, test } from "vitest";
import { listCursorText } from "../../../shared/api/requests/recovery.ts";
import { SHARDS } from "../../../shared/domain/limits.ts";
import type { Xid } from "../../../shared/domain/xid.ts";
import { branchKey } from "../../../shared/records/keys.ts";
import { put } from "../../../shared/records/write.ts";
import { begin, bodiesOf, endAndPrepare, enqueueBodies, expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { failWith } from "../../support/steps/results.ts";
import { clientXid, DATABASE, twoTeams } from "./teams.ts";

const FOREIGN = "fedcba9876543210";
const messages = [{ body: "x" }];

test("a session shows no branch, and a list only those of its prefix", async () => {
  const { root, shop, store } = await twoTeams();
  const path = `/sessions/db-${DATABASE}`;
  const session = await root.attached(`db-${DATABASE}`);
  const [prepared, open, unreadable] = [clientXid(FOREIGN), clientXid(FOREIGN), clientXid(FOREIGN)];
  await enqueueBodies(await begin(session, prepared), "theirs", ["a"]);
  await endAndPrepare(session, prepared);
  await begin(session, open);
  await store.commit([put(branchKey(unreadable as Xid), {})]);

  for (const [method, xids] of [
    ["GET", [open, unreadable]],
    ["PUT", [prepared, unreadable]],
  ] as const) {
    expect(JSON.stringify((await shop.call(method, path)).body)).not.toContain(FOREIGN);
    const shown = JSON.stringify((await root.call(method, path)).body);
    for (const xid of xids) expect(shown).toContain(xid);
  }
  for (let shard = 0; shard < SHARDS; shard++) {
    const cursor = Buffer.from(`prepared ${listCursorText({ shard, after: "XID#1" })}`).toString("base64url");
    const page = await shop.call("GET", `/dtx?xidPrefix=1129467393.${DATABASE}&cursor=${cursor}`);
    expect(page.body).toEqual({ branches: [] });
  }
});

test("a held timer doesn't name its holder", async () => {
  const { root, shop } = await twoTeams();
  const body = { timers: [{ queue: "ours", key: "k", cancel: true }] };
  expectOk(await root.call("POST", `/dtx/${clientXid(FOREIGN)}/prepare`, { body }));
  for (const { problem } of [
    await shop.call("DELETE", "/queues/ours/timers/k"),
    await shop.call("POST", `/dtx/${clientXid()}/prepare`, { body }),
  ]) {
    expect(problem?.detail).toContain("is held");
    expect(JSON.stringify(problem)).not.toContain(FOREIGN);
  }
});

test("the note of a dead letter has no id of a transaction, even if it was truncated", async () => {
  const { root, shop } = await twoTeams();
  expectOk(await root.declare("failing", { deadLetterQueue: "ours" }), 201);
  await enqueueBodies(root, "failing", ["a", "b"]);
  const reason = `order 1234567890123456789: branch ${clientXid(FOREIGN)} failed in transaction ${FOREIGN}`;
  const deliveryIds = (await take(root, "failing", 2)).map(({ deliveryId }) => deliveryId);
  expectOk(await root.call("POST", "/deliveries/reject", { body: { deliveryIds, reason } }));

  const [concealed] = await take(shop, "ours");
  expect(concealed?.deadLetter?.note).toBe("order 1234567890123456789: branch 1129467393.…. failed in transaction …");
  expect((await take(root, "ours"))[0]?.deadLetter?.note).toBe(reason);
});

test("the outcome of a job has no ids in its reason", async () => {
  const { root, shop } = await twoTeams();
  expectOk(await root.changeQueue("ours", { deadLetterQueue: await newQueue(root) }));
  expectOk(await root.enqueue("ours", [{ body: "x", key: "k" }]), 201);
  const [delivery] = await take(root, "ours");
  await failWith(root, "reject", String(delivery?.deliveryId), `transaction ${FOREIGN}`);
  expect(expectOk(await shop.outcome("ours", "k"))).toMatchObject({ state: "failed", reason: "transaction …" });
});

test("finding by key shows neither who has a message, nor ids in its failures", async () => {
  const { root, shop } = await twoTeams();
  expectOk(await root.call("PATCH", "/queues/ours", { body: { deadLetterQueue: "theirs" } }));
  expectOk(await root.enqueue("ours", [{ body: "x", key: "k" }]), 201);
  const session = await root.attached(`db-${FOREIGN}`);
  const [xid, reason] = [clientXid(FOREIGN), `transaction ${FOREIGN}`];
  const taken = async () => (await take(session, "ours")).map(({ deliveryId }) => deliveryId);
  const expectFound = async (fields: object) => {
    const { body } = await shop.call("GET", "/queues/ours/keys?key=k");
    expect(body).toMatchObject({ messages: [fields] });
    expect(JSON.stringify(body)).not.toContain(FOREIGN);
  };

  const accept = await taken();
  await expectFound({ state: "running" });
  expectOk(await root.call("POST", `/dtx/${xid}/prepare`, { body: { accept } }));
  await expectFound({ state: "running" });
  expectOk(await root.call("POST", `/dtx/${xid}/rollback`, { body: { reason } }));
  await expectFound({ lastFailure: { reason: "transaction …" } });
  expectOk(await root.call("POST", "/deliveries/reject", { body: { deliveryIds: await taken(), reason } }));
  await expectFound({ state: "dead", deadLetter: { note: "transaction …" } });
});

test("a key shows no dead letter of another queue that has the same dead-letter queue", async () => {
  const { root, shop } = await twoTeams();
  expectOk(await root.declare("dead"), 201);
  for (const name of ["ours", "theirs"]) {
    expectOk(await root.call("PATCH", `/queues/${name}`, { body: { deadLetterQueue: "dead" } }));
    expectOk(await root.enqueue(name, [{ body: name, key: "k" }]), 201);
    const deliveryIds = (await take(root, name)).map(({ deliveryId }) => deliveryId);
    expectOk(await root.call("POST", "/deliveries/reject", { body: { deliveryIds } }));
  }
  expect((await shop.call("GET", "/queues/ours/keys?key=k")).body).toMatchObject({ messages: [{ body: "ours" }] });
});

test("an idempotency key returns no answer of another token", async () => {
  const { root, shop, other } = await twoTeams();
  const request = { headers: { "idempotency-key": "k" }, body: { messages } };
  const first = expectOk(await other.call("POST", "/queues/ours/messages", request), 201);
  expect(expectOk(await shop.call("POST", "/queues/ours/messages", request), 201)).not.toEqual(first);
  expect(await bodiesOf(root, "ours")).toEqual(["x", "x"]);
});

test("a deduplication id says nothing about another queue", async () => {
  const { root, shop } = await twoTeams();
  const once = [{ body: "x", deduplicationId: "d" }];
  expectOk(await root.enqueue("theirs", once), 201);
  expect((await shop.enqueue("ours", once)).body.messages).toMatchObject([{ duplicate: false }]);
});

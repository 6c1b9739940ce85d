// tags: nightly
/** What commit 7dbf3cb1 was the first to store. The other `data*.test.ts` test the rest of its data. */
import { hash } from "node:crypto";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { SharedTokens } from "../../../local/access/shared-tokens.ts";
import type { Tokens } from "../../../local/access/tokens.ts";
import type { Client } from "../../support/http/client.ts";
import { bodiesOf, browseAll, countsOf, drain, expectOk, expectXa, stateOf } from "../../support/steps/moves.ts";
import { packXids } from "../../support/steps/packs.ts";
import { timersOn } from "../../support/steps/timers.ts";
import { clientTables, fixture, since } from "./releases.ts";
import { copiesSince, serveCopy, useCopies } from "./serve-copy.ts";

const { serve, postgres } = useCopies();

const WIDE_KEY = "page #7/ü 🪨";

/**
 * Both packs have the same parts. Part 0 accepts and sends, part 1 sends to two queues, part 2 only accepts, and part 3 sends to two
 * queues, once with a delay. The second pack was unpacked by the rollback of its part 2.
 */
const packs = { packed: packXids(4, "aa".repeat(20)), unpacked: packXids(4, "bb".repeat(20)) };

const drained = async (c: Client, queue: string) => (await drain(c, queue)).map(({ body }) => body);
const once = (key: string) => ({ "idempotency-key": key });

describe.each(copiesSince("7dbf3cb1"))("a %s that commit %s wrote", (kind, release) => {
  const open = () => serve(kind, release);

  it("finds the messages of each key, in each state", async () => {
    const { c } = await open();
    const find = async (key: string) => expectOk(await c.findKey("keyed", key)).messages;
    expect(await find("running")).toMatchObject([
      { body: "running", state: "running" },
      { body: "behind", state: "waiting" },
    ]);
    expect(await find(WIDE_KEY)).toMatchObject([{ body: "waiting", state: "waiting" }]);
    expect(await find("retrying")).toMatchObject([{ state: "retrying", deliveryCount: 1 }]);
    expect(await find("redriven")).toMatchObject([{ state: "waiting", queue: "keyed" }]);
    expect(await find("dead")).toMatchObject([
      { state: "dead", queue: "keyed-letters", deadLetter: { note: "no such page" } },
    ]);
  });

  it("absorbs sends only where a message waits, and runs one message of a key at a time", async () => {
    const { c, old } = await open();
    const isAbsorbed = async (key: string) =>
      expectOk(await c.enqueue("keyed", [{ body: `new ${key}`, key }]), 201).messages[0]?.duplicate;
    for (const key of ["running", WIDE_KEY]) expect(await isAbsorbed(key)).toBe(true);
    for (const key of ["retrying", "dead"]) expect(await isAbsorbed(key)).toBe(false);
    expect(await drained(c, "keyed")).toEqual(["waiting", "redriven", "new dead"]);

    expect(expectOk(await c.accept([old.deliveries.running])).outcomes).toMatchObject([{ status: "accepted" }]);
    expect(await drained(c, "keyed")).toEqual(["behind"]);
    expect(expectOk(await c.removeKey("keyed", "retrying"))).toEqual({ removed: 2 });
    expect(expectOk(await c.redrive("keyed-letters")).redriven).toBe(1);
    expect(await drain(c, "keyed")).toMatchObject([{ body: "dead", key: "dead" }]);

    expectXa(await c.commit("1.05."), "XA_OK");
    for (const key of ["prepared", "grouped"]) expect(await isAbsorbed(key)).toBe(true);
    expect(await drain(c, "keyed")).toMatchObject([
      { body: "prepared", key: "prepared" },
      { body: "grouped", key: "grouped", group: "g" },
    ]);
    expect(await countsOf(c, "keyed")).toEqual({ available: 0, leased: 0, held: 0 });
  });

  it("commits a prepared pack whole", async () => {
    const { c, wait } = await open();
    expectXa(await c.commit(packs.packed.xid), "XA_OK");
    for (const part of packs.packed.parts) expect(await stateOf(c, part)).toBe("committed");
    expect(await drained(c, "parts-a")).toEqual(["packed 0", "packed 1"]);
    expect(await drain(c, "parts-b")).toMatchObject([
      { body: "packed 1".padEnd(30_000, ".") },
      { body: "packed 3", headers: { a: 1 } },
    ]);
    wait(600);
    expect(await drained(c, "parts-a")).toEqual(["packed 3"]);
    // The other pack has held one message, and given one back.
    expect(await drained(c, "parts-in")).toEqual(["unpacked 2"]);
    expect(await countsOf(c, "parts-in")).toEqual({ available: 0, leased: 0, held: 1 });
  });

  it("ends each part of a prepared and of an unpacked pack alone", async () => {
    const { c, wait } = await open();
    const { packed, unpacked } = packs;
    const listed = async () => (await c.recover()).map(({ xid }) => xid).filter((xid) => /\.(a{40}|b{40})/.test(xid));
    expect((await listed()).toSorted()).toEqual([...packed.parts, ...unpacked.parts.toSpliced(2, 1)]);
    expect((await c.commit(unpacked.xid)).problem?.code).toBe("other-outcome");

    for (const [part, xid] of packed.parts.entries()) {
      expectXa(await (part === 1 || part === 2 ? c.commit(xid) : c.rollback(xid)), "XA_OK");
    }
    for (const xid of unpacked.parts.toSpliced(2, 1)) expectXa(await c.commit(xid), "XA_OK");
    wait(600);
    expect(await listed()).toEqual([]);
    expect(await drained(c, "parts-in")).toEqual(["packed 0", "unpacked 2"]);
    expect(await countsOf(c, "parts-in")).toEqual({ available: 0, leased: 0, held: 0 });
    expect(await drained(c, "parts-a")).toEqual(["packed 1", "unpacked 0", "unpacked 1", "unpacked 3"]);
    const large = ["packed 1", "unpacked 1"].map((body) => body.padEnd(30_000, "."));
    expect(await drained(c, "parts-b")).toEqual([...large, "unpacked 3"]);
  });

  it("lets the client decide each part by its commit record, and hand over outbox rows with keys", async () => {
    const { c, url, wait } = await open();
    const tables = fixture(release, clientTables[kind]);
    await postgres.pool.query(`drop schema public cascade; create schema public; ${tables}`);
    await postgres.pool.query("delete from cairn_outbox where set_aside is not null");
    wait(60);
    const errors: unknown[] = [];
    await using db = await withPostgres(new Cairn({ url }), postgres.pool, {
      schema: "public",
      outbox: true,
      recoverEverySeconds: 0,
      onError: (error) => errors.push(error),
    });
    await db.recover();
    await db.flush();

    const items = async (queue: string) => (await bodiesOf(c, queue)).map((body) => JSON.parse(body)).toSorted();
    const ofBoth = (...parts: string[]) => Object.keys(packs).flatMap((pack) => parts.map((part) => `${pack} ${part}`));
    const { rows } = await postgres.pool.query("select item from jobs where item <> 'taken' order by item");
    expect(rows.map(({ item }) => item)).toEqual(ofBoth("consumer", "only accepts", "sender"));
    expect(await items("jobs-a")).toEqual(ofBoth("consumer", "sender"));
    expect(await items("jobs-b")).toEqual(ofBoth("sender"));
    wait(600);
    for (const pack of Object.keys(packs)) {
      expect(await items(`${pack}-in`)).toEqual([`${pack} consumer fails`]);
      expect(await countsOf(c, `${pack}-in`)).toEqual({ available: 1, leased: 0, held: 0 });
    }
    expect(await browseAll(c, "keyed-mail")).toMatchObject([
      { body: '"first"', key: "page:7" },
      { body: '"other"', key: "page:8" },
    ]);
    expect(errors).toEqual([]);
  });

  it("lists, replaces and fires timers whose keys are not names", async () => {
    const { c, wait, runSchedule } = await open();
    const timers = timersOn(c, "wide");
    const keys = async () => expectOk(await timers.list()).timers.map(({ key }) => key);
    expectXa(await c.commit("1.06."), "XA_OK");
    expect((await keys()).toSorted()).toEqual([
      "a\0b\x01c",
      "held #1",
      "order #7/ü",
      "report: daily",
      "🪨".repeat(255),
    ]);
    expectOk(await timers.set("order #7/ü", { inSeconds: 300, message: { body: "replaced" } }));
    wait(600);
    await runSchedule();
    expect((await timers.fired()).toSorted()).toEqual(["controls", "held", "longest", "replaced"]);
    wait(86_400);
    await runSchedule();
    expect([await timers.fired(), await keys()]).toEqual([["daily"], ["report: daily"]]);
  });

  it("answers a repeated cancel, remove and purge as before, without doing them again", async () => {
    const { c } = await open();
    const timers = timersOn(c, "repeated");
    expect(expectOk(await timers.cancel("t", once("cancel")))).toMatchObject({ cancelled: true });
    expect(expectOk(await c.removeKey("repeated", "k", once("remove")))).toEqual({ removed: 1 });
    const purged = await c.call("POST", "/queues/repeated/purge", { body: {}, headers: once("purge") });
    expect(expectOk(purged)).toMatchObject({ purged: 2 });
    expectOk(await timers.get("t"));
    expect(await bodiesOf(c, "repeated")).toEqual(["later"]);
  });

  it("remembers its restore", async () => {
    const { c } = await open();
    expect(expectOk(await c.storeStatus()).restore).toEqual({
      backupAt: "2024-12-31T23:00:00.000Z",
      isExact: true,
      restoredAt: "2025-01-01T00:00:00.000Z",
      ...(since("7e63cfae").includes(release) && { isReconciled: true }),
    });
  });
});

it.each(since("7dbf3cb1"))(
  "an answer of commit %s that fills two records is given again, and its messages are not stored twice",
  async (release) => {
    const { c } = await serveCopy(release);
    const ids = Array.from({ length: 6_200 }, (_, i) => hash("sha512", String(i), "base64url"));
    const body = { messages: ids.map((messageId) => ({ body: "", messageId })), inSteps: true };
    const answer = await c.call("POST", "/queues/bulk/messages", { body, headers: once("bulk") });
    expect(expectOk(answer, 201)).toMatchObject({ messages: ids.map((messageId) => ({ messageId })) });
    expect(await c.stats("bulk")).toMatchObject({ enqueued: "6200", available: "0" });
  },
);

it.each(since("7dbf3cb1"))(
  "the token that a process of commit %s has shared in PostgreSQL is valid",
  async (release) => {
    const { store, old } = await serve("store in PostgreSQL", release);
    const clock = vi.spyOn(Date, "now").mockReturnValue(Date.parse(old.writtenAt));
    onTestFinished(() => clock.mockRestore());
    // Only `publish` and `stop` use the tokens of this process.
    const shared = new SharedTokens({} as Tokens, store);
    expect(await shared.find("7".repeat(64))).toMatchObject({ name: "push:pushed" });
  },
);

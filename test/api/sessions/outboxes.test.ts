/** What Cairn makes of the heartbeats of databases. */
import { describe, expect, it } from "vitest";
import type { OutboxPage } from "../../../client/src/api.ts";
import { reopenSnapshot } from "../../../shared/broker/restore/after-snapshot.ts";
import { sessionKey, sessionListKey } from "../../../shared/records/keys.ts";
import { useApi } from "../../support/api.ts";
import { unique } from "../../support/names.ts";
import { expectOk, expectRefused } from "../../support/steps/moves.ts";
import { beat, newDatabaseId, outboxesOf, outboxOf } from "../../support/steps/outboxes.ts";

const api = useApi();
const c = api.client;
const wait = (seconds: number) => api.wait(seconds * 1_000);
const relay = { periodSeconds: 300 };
const YEAR_SECONDS = 365 * 86_400;

async function databaseWith(fields: Parameters<typeof beat>[2]): Promise<string> {
  const id = newDatabaseId();
  expectOk(await beat(c, id, fields), 201);
  return id;
}
const isSilent = async (id: string) => (await outboxOf(c, id))?.relay?.silent;
const isStuck = async (id: string) => (await outboxOf(c, id))?.stuck;
const forget = (id: string) => c.call("DELETE", `/outboxes/${id}`);
/** When the store may delete the session, and its entry in the list. */
const timesToLive = (id: string) =>
  Promise.all([sessionKey, sessionListKey].map(async (keyOf) => (await api.store().read(keyOf(`db-${id}`)))?.ttl));

describe("a relay", () => {
  it("is silent after three periods, until it reports again", async () => {
    const id = await databaseWith(relay);
    wait(780);
    expect(await isSilent(id)).toBe(false);
    wait(120);
    expect(await outboxOf(c, id)).toMatchObject({ name: "shop", relay: { periodSeconds: 300, silent: true } });
    await beat(c, id, relay);
    expect(await isSilent(id)).toBe(false);
  });

  it("stays silent while applications of any version recover, and when its session is ended", async () => {
    const id = await databaseWith(relay);
    for (let i = 0; i < 3; i++) {
      wait(300);
      for (const fields of [{ waiting: i }, undefined]) expectOk(await beat(c, id, fields));
    }
    expectOk(await c.detach(`db-${id}`), 204);
    expect(await outboxOf(c, id)).toMatchObject({ waiting: 2, relay: { silent: true } });
  });

  it("is not silent while another with a longer period has yet to return", async () => {
    const id = await databaseWith({ periodSeconds: 3_600 });
    await beat(c, id, relay);
    wait(3_600);
    expect(await isSilent(id)).toBe(false);
    wait(7_200);
    expect(await isSilent(id)).toBe(true);
  });

  it("is silent after three days, whatever it has promised, even in a stored record", async () => {
    const [id, old] = [await databaseWith({ periodSeconds: 1e10 }), await databaseWith(relay)];
    const key = sessionKey(`db-${old}`);
    const stored = String((await api.store().read(key))?.ob).replace(/"silentAtMs":\d+/, '"silentAtMs":3e13');
    await api.store().commit([{ kind: "update", key, change: { set: [[["ob"], stored]] }, require: [] }]);
    wait(2 * 86_400);
    expect([await outboxOf(c, id), await isSilent(old)]).toMatchObject([
      { relay: { periodSeconds: 86_400, silent: false } },
      false,
    ]);
    wait(86_400);
    expect([await isSilent(id), await isSilent(old)]).toEqual([true, true]);
  });

  it("is listed with a trouble until it ends, or for a minute", async () => {
    const [ended, left] = [await databaseWith({ trouble: "refused" }), await databaseWith({ trouble: "unheard-of" })];
    expect([await outboxOf(c, ended), await outboxOf(c, left)]).toMatchObject([
      { trouble: "refused" },
      { trouble: "failing" },
    ]);
    await beat(c, ended, { trouble: "none" });
    expect(await outboxOf(c, ended)).toBeUndefined();
    wait(60);
    expect(await outboxOf(c, left)).toBeUndefined();
  });

  it("gets its periods again after a restore of the store, and its entry doesn't expire", async () => {
    const id = await databaseWith(relay);
    wait(86_400);
    await reopenSnapshot(api.store(), api.now());
    expect(await isSilent(id)).toBe(false);
    wait(900);
    expect(await isSilent(id)).toBe(true);
    const [session, listed] = await timesToLive(id);
    expect([session, Number(listed) > api.now() / 1_000 + 100 * YEAR_SECONDS]).toEqual([undefined, true]);
  });
});

describe("waiting rows", () => {
  it("are not stuck if a script finds them, hands them over, and ends", async () => {
    const id = await databaseWith({ waiting: 50, oldestAgeSeconds: 1_800 });
    wait(3_600);
    expect(await outboxOf(c, id)).toMatchObject({ waiting: 50, stuck: false });
    // Its next run finds newer rows.
    await beat(c, id, { waiting: 50, oldestAgeSeconds: 3_000 });
    expect(await outboxOf(c, id)).toMatchObject({ stuck: false });
    expect(await isSilent(id)).toBeUndefined();
  });

  it("are stuck once they have outlasted a recovery, until they are gone", async () => {
    const id = await databaseWith({ waiting: 1, oldestAgeSeconds: 1_800 });
    wait(30);
    await beat(c, id, { waiting: 1, oldestAgeSeconds: 1_830 });
    expect(await outboxOf(c, id)).toMatchObject({ stuck: true, oldestAgeSeconds: 1_830 });
    await beat(c, id, {});
    expect(await isStuck(id)).toBe(false);
  });

  it.each([
    [{}, false],
    [{ periodSeconds: 3_600 }, true],
  ])("that %j has reported a quarter of an hour ago are still stuck: %s", async (promise, expected) => {
    const rows = { ...promise, waiting: 1, oldestAgeSeconds: 1_800 };
    const id = await databaseWith(rows);
    wait(30);
    await beat(c, id, rows);
    wait(900);
    expect(await isStuck(id)).toBe(expected);
  });
});

describe("a heartbeat", () => {
  it("costs what an attach without it does, even with the longest name", async () => {
    const [plain, reporting] = [newDatabaseId(), newDatabaseId()];
    const fields = { ...relay, name: "倉".repeat(200), waiting: 1_000, setAside: 1, oldestAgeSeconds: 1e10 };
    for (let i = 0; i < 3; i++) {
      const without = await beat(c, plain, undefined, { "idempotency-key": unique() });
      const withIt = await beat(c, reporting, fields, { "idempotency-key": unique() });
      expect([withIt.receipt, withIt.body.epoch]).toEqual([without.receipt, i + 1]);
    }
    expect((await outboxOf(c, reporting))?.name).toBe("倉".repeat(128));
  });

  it("that is repeated raises no epoch, and renews no promise", async () => {
    const [id, key] = [newDatabaseId(), { "idempotency-key": unique() }];
    await beat(c, id, relay, key);
    wait(900);
    for (const fields of [relay, undefined]) expect((await beat(c, id, fields, key)).body.epoch).toBe(1);
    expect(await isSilent(id)).toBe(true);
  });

  it("may have unknown fields, and any text as its name", async () => {
    const id = await databaseWith({ name: 'a&b="c"\n\0%zz 倉', colour: "red" });
    expect((await outboxOf(c, id))?.name).toBe('a&b="c"  %zz 倉');
  });

  it.each([{ waiting: -1 }, { periodSeconds: 0 }, { oldestAgeSeconds: "NaN" }, { more: "yes" }])(
    "with %j is refused, and changes nothing",
    async (fields) => {
      const id = await databaseWith({});
      const answer = await beat(c, id, fields as never);
      expectRefused(answer, "invalid-argument");
      expect(answer.problem?.detail).toContain(`Cairn-Heartbeat.${Object.keys(fields)[0]}`);
      expect((await c.getSession(`db-${id}`)).body.epoch).toBe(1);
    },
  );

  it("is ignored in a session that is no database's", async () => {
    expectOk(await beat(c, "mine", relay), 201);
    expect(await api.store().read(sessionKey("db-mine"))).not.toHaveProperty("ob");
  });
});

it("forgetting removes the entry, and keeps the epoch for good", async () => {
  const id = await databaseWith({ ...relay, setAside: 1 });
  await beat(c, id, relay);
  for (let i = 0; i < 2; i++) expectOk(await forget(id), 204);
  expect(await outboxOf(c, id)).toBeUndefined();
  const [session, listed] = await timesToLive(id);
  expect([session, Number(listed) < api.now() / 1_000 + YEAR_SECONDS]).toEqual([undefined, true]);
  expect((await beat(c, id, {})).body.epoch).toBe(3);
  expect(await outboxOf(c, id)).not.toHaveProperty("relay");
  expectRefused(await forget(newDatabaseId()), "not-found");
});

it("the pages of the list have each entry once, and name an unreadable record", async () => {
  for (const fields of [{}, undefined, relay, {}]) await databaseWith(fields);
  const key = sessionKey(`db-${await databaseWith({})}`);
  await api.store().commit([{ kind: "update", key, change: { set: [[["ob"], "{"]] }, require: [] }]);
  const pages: OutboxPage[] = [];
  do {
    const cursor = pages.at(-1)?.cursor;
    pages.push(expectOk(await c.call<OutboxPage>("GET", `/outboxes?limit=2${cursor ? `&cursor=${cursor}` : ""}`)));
  } while (pages.at(-1)?.cursor !== undefined);
  expect(pages.length).toBeGreaterThan(1);
  expect(pages.flatMap(({ outboxes }) => outboxes.map(({ id }) => id))).toEqual(
    (await outboxesOf(c)).map(({ id }) => id),
  );
  expect(pages.flatMap(({ unreadable = [] }) => unreadable)).toEqual([{ key: key.pk.slice("SESSION#".length) }]);
});

// tags: nightly
/** What commit a50f4b1d was the first to store. The other `data*.test.ts` test the rest of its data. */
import { describe, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import type { Client } from "../../support/http/client.ts";
import { acceptAll, bodiesOf, browseAll, countsOf, expectOk, expectXa, take } from "../../support/steps/moves.ts";
import { packXids } from "../../support/steps/packs.ts";
import { acceptWith } from "../../support/steps/results.ts";
import { partitionsByTenant, takeAll } from "../../support/steps/tenants.ts";
import type { OldTable } from "../../support/tables/old-table.ts";
import { clientTables, fixture, type Release, releases, since } from "./releases.ts";
import { copiesSince, useCopies } from "./serve-copy.ts";

const { serve, postgres } = useCopies();

/**
 * Both packs have the same parts. Part 0 ends the job `first` with a result and sends to a group, part 1 sends with a key, part 2 ends the
 * job `third` and sends with a key, and part 3 sends two jobs of a tenant. The second pack was unpacked by the rollback of its part 2.
 */
const packs = { packed: packXids(4, "cc".repeat(20)), unpacked: packXids(4, "dd".repeat(20)) };

const leaseAll = async (c: Client, queue: string) => (await takeAll(c, queue)).map(({ body }) => body).toSorted();

const outcomeOf = async (c: Client, queue: string, key: string, job?: string) => {
  const { state, value, reason } = expectOk(await c.outcome(queue, key, { job }));
  return { state, ...(value && { value: JSON.parse(value) }), ...(reason && { reason }) };
};

describe.each(copiesSince("a50f4b1d"))("a %s that commit %s wrote", (kind, release) => {
  const open = () => serve(kind, release);

  it("keeps a flood in its partition, and new jobs of other tenants out of it", async () => {
    const { c, wait, runSchedule } = await open();
    expect((await c.stats("tenants")).floods).toMatchObject([{ tenant: "flood" }]);
    expectOk(await c.enqueue("tenants", [{ body: "more", tenant: "flood" }]), 201);
    expectOk(await c.enqueue("tenants", [{ body: "new", tenant: "newcomer" }]), 201);
    expectXa(await c.commit("1.07."), "XA_OK");
    expect(expectOk(await c.redrive("tenant-letters")).redriven).toBe(1);
    wait(3_600);
    await runSchedule();

    const messages = await browseAll(c, "tenants");
    const others = messages.filter(({ tenant }) => tenant !== "flood");
    expect(messages.length - others.length).toBe(151);
    expect(others.toSorted((a, b) => a.body.localeCompare(b.body))).toMatchObject([
      { body: "dead", tenant: "unlucky" },
      { body: "new", tenant: "newcomer" },
      { body: "no tenant" },
      { body: "prepared", tenant: "careful", maxPerTenant: 5 },
      { body: "quiet", tenant: "corner shop ü" },
      { body: "timer", tenant: "punctual", maxPerTenant: 4 },
    ]);
    const ofFlood = partitionsByTenant(messages).get("flood") ?? [];
    expect(ofFlood).toHaveLength(1);
    expect([...partitionsByTenant(others).values()].flat()).not.toContain(ofFlood[0]);
    expect(await takeAll(c, "tenants")).toHaveLength(157);
  });

  it("counts running and held jobs against their tenant's limit, and starts one for each that ends", async () => {
    const { c, old } = await open();
    expect(await leaseAll(c, "slots")).toEqual([]);
    for (const [ended, next] of Object.entries({ "usual 1": "usual 2", "large 0": "large 3" })) {
      expect(expectOk(await c.accept([old.deliveries[ended]])).outcomes).toMatchObject([{ status: "accepted" }]);
      expect(await leaseAll(c, "slots")).toEqual([next]);
    }
    expectXa(await c.commit("1.08."), "XA_OK");
    expect(await leaseAll(c, "slots")).toEqual(["held 1"]);
    const ofIdle = ["idle 1", "idle 2"].map((body) => ({ body, tenant: "idle", maxPerTenant: 1 }));
    expectOk(await c.enqueue("slots", ofIdle), 201);
    expect(await leaseAll(c, "slots")).toEqual(["idle 1"]);
  });

  it("frees the slots of jobs whose leases have ended, but not that of a prepared branch", async () => {
    const { c, wait } = await open();
    wait(3_600);
    expect(await leaseAll(c, "slots")).toEqual(["large 0", "large 1", "large 2", "usual 0", "usual 1"]);
  });

  it("says how each job has ended, by its key and by the id that the release gave it", async () => {
    const { c, old } = await open();
    const expected = {
      done: { state: "done", value: { pages: 3, title: "grüße 🪨" } },
      failed: { state: "failed", reason: "no such page" },
      dead: { state: "failed", reason: "unreadable" },
      gone: { state: "gone" },
      committed: { state: "done", value: 9 },
      prepared: { state: "pending" },
      pending: { state: "pending" },
    };
    for (const [key, outcome] of Object.entries(expected)) {
      for (const job of [undefined, old.jobs[key]]) expect(await outcomeOf(c, "results", key, job)).toEqual(outcome);
    }
    expect(await outcomeOf(c, "results", "sent again")).toEqual({ state: "pending" });
    const first = await outcomeOf(c, "results", "sent again", old.jobs["sent again"]);
    expect(first).toEqual({ state: "done", value: "first" });

    expectOk(await acceptWith(c, old.deliveries.pending, "at last"));
    expect(await outcomeOf(c, "results", "pending", old.jobs.pending)).toEqual({ state: "done", value: "at last" });
  });

  it.each([
    ["commit", { state: "done", value: 10 }],
    ["rollback", { state: "gone" }],
  ] as const)("counts the result of a prepared branch only if it commits: %s", async (verb, outcome) => {
    const { c, old } = await open();
    expectXa(await c[verb]("1.0a."), "XA_OK");
    await acceptAll(c, await takeAll(c, "results"));
    expect(await outcomeOf(c, "results", "prepared", old.jobs.prepared)).toEqual(outcome);
  });

  it("commits a pack with keys, groups, priorities, tenants and results whole", async () => {
    const { c } = await open();
    expectXa(await c.commit(packs.packed.xid), "XA_OK");
    expect(await outcomeOf(c, "packed-jobs", "first")).toEqual({ state: "done", value: "one" });
    expect(await outcomeOf(c, "packed-jobs", "third")).toEqual({ state: "done", value: "three" });
    const again = expectOk(await c.enqueue("packed-mixed", [{ body: "absorbed", key: "k" }]), 201);
    expect(again.messages).toMatchObject([{ duplicate: true }]);
    expectOk(await c.enqueue("packed-mixed", [{ body: "behind", group: "g" }]), 201);

    const bodies = (await takeAll(c, "packed-mixed")).map(({ body }) => body);
    expect([bodies.splice(0, 2).toSorted(), bodies]).toEqual([
      ["acme 1", "urgent"],
      ["grouped", "keyed"],
    ]);
    expect(await countsOf(c, "packed-mixed")).toEqual({ available: 2, leased: 4, held: 0 });
  });

  it.each(["packed", "unpacked"] as const)("ends each part of such a pack alone: %s", async (name) => {
    const { c } = await open();
    for (const [part, xid] of packs[name].parts.entries()) {
      expectXa(await (part === 2 ? c.rollback(xid) : c.commit(xid)), "XA_OK");
    }
    expect(await outcomeOf(c, `${name}-jobs`, "first")).toEqual({ state: "done", value: "one" });
    expect(await outcomeOf(c, `${name}-jobs`, "third")).toEqual({ state: "pending" });
    expect(expectOk(await c.findKey(`${name}-mixed`, "u")).messages).toEqual([]);
    expect(expectOk(await c.findKey(`${name}-mixed`, "k")).messages).toMatchObject([{ body: "keyed" }]);
    expect((await takeAll(c, `${name}-mixed`)).map(({ body }) => body)).toEqual(["acme 1", "grouped", "keyed"]);
  });

  it("lets the client decide the parts of such a pack, and hand over outbox rows with tenants", async () => {
    const { c, url, wait } = await open();
    const tables = fixture(release, clientTables[kind]);
    await postgres.pool.query(`drop schema public cascade; create schema public; ${tables}`);
    await postgres.pool.query("delete from cairn_outbox where set_aside is not null");
    wait(60);
    const errors: unknown[] = [];
    const cairn = new Cairn({ url });
    await using db = await withPostgres(cairn, postgres.pool, {
      schema: "public",
      outbox: true,
      recoverEverySeconds: 0,
      onError: (error) => errors.push(error),
    });
    await db.recover();
    await db.flush();

    const { rows } = await postgres.pool.query("select item from reports where item <> 'taken' order by item");
    expect(rows.map(({ item }) => item)).toEqual(["mixed grouped", "mixed keyed", "mixed tenant"]);
    expect(await takeAll(c, "jobs-mixed")).toMatchObject([
      { body: '"mixed tenant"', tenant: "acme", maxPerTenant: 1, priority: 9 },
      { body: '"mixed grouped"', group: "g" },
      { body: '"mixed keyed"', key: "k", priority: 0 },
    ]);
    for (const key of ["grouped", "keyed"]) {
      expect(await cairn.queue("mixed-in").outcome(key)).toMatchObject({ state: "done", value: `mixed ${key}` });
    }
    expect(await outcomeOf(c, "mixed-in", "consumer fails")).toEqual({ state: "pending" });
    wait(600);
    expect(await bodiesOf(c, "mixed-in")).toEqual(['"mixed consumer fails"']);

    expect(await take(c, "tenant-mail", 2)).toMatchObject([{ body: '"one"', tenant: "acme" }]);
    expect(await bodiesOf(c, "tenant-mail")).toEqual(['"two"']);
    expect(errors).toEqual([]);
  });
});

it.each(since("a50f4b1d"))(
  "the table of commit %s has each kind of record and attribute of the one before",
  (release) => {
    const [before, own] = [formsIn(releases[releases.indexOf(release) - 1] as Release), formsIn(release)];
    // Format 13 no longer writes these.
    const gone = ["QUEUE SETTINGS declared", "QUEUE SETTINGS warnOfGroups", "TAIL exhaustedAt", "TAIL exhausted"];
    expect(before.filter((form) => !own.includes(form) && !gone.includes(form))).toEqual([]);
    expect(own).toEqual(expect.arrayContaining(["SLOTS l", "RESULT x", "RESULT f", "KEY fj", "QUEUE M u", "TAIL t"]));
  },
);

/** Each kind of record with each of its attributes, such as `QUEUE SETTINGS paused`. Any record may have `w`, so that is left out. */
function formsIn(release: Release): readonly string[] {
  const { items }: OldTable = JSON.parse(String(fixture(release, "table.json")));
  const forms = items.flatMap(({ pk, sk, w: _, ...attributes }) => {
    const kinds = new Set([pk, sk].flatMap((key) => /^[A-Z]+(?=#|$)/.exec(String(key)) ?? []));
    // The attribute of a consumer ends with its name, which may have the id of its process.
    return Object.keys(attributes).map((name) => [...kinds, name.replace(/\d+( .*)?$/, "")].join(" "));
  });
  return [...new Set(forms)];
}

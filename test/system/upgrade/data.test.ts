// tags: nightly
/** Every later version must open the data that a release wrote: `test/support/fixtures/README.md`. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import pg from "pg";
import { describe, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { tables, withPostgres } from "../../../client/src/postgres.ts";
import { type Client, client } from "../../support/http/client.ts";
import { useInProcessService } from "../../support/in-process.ts";
import { usePostgres } from "../../support/postgres.ts";
import { type Service, startService } from "../../support/servers/service.ts";
import {
  acceptAll,
  bodiesOf,
  countsOf,
  drain,
  enqueueBodies,
  expectOk,
  expectRefused,
  expectXa,
  take,
} from "../../support/steps/moves.ts";
import { isFull } from "../../support/suite/size.ts";
import { type OldTable, serveOldTable } from "../../support/tables/old-table.ts";
import { fixture, isNewer, type Release, releases, since } from "./releases.ts";
import { clockAhead, readFacts, serveCopy, servePostgresCopy } from "./serve-copy.ts";

/** What the old version answered just before it stopped. */
interface Facts extends Pick<OldTable, "writtenAt" | "storeId" | "changeCounter" | "deliveries"> {
  readonly queues: readonly QueueFacts[];
}

interface QueueFacts {
  readonly queue: string;
  readonly stats: { readonly tenantsAtLimit?: readonly { readonly tenant: string }[] };
}

interface Opened {
  readonly c: Client;
  readonly old: Facts;
  waitHours(hours: number): Promise<void>;
}

const HOUR_MS = 3_600_000;

const bodies = (messages: readonly { readonly body: string }[]): string[] => messages.map(({ body }) => body);

/** Tenants with the same number of waiting jobs are listed in any order. */
function withSortedTenants(view: QueueFacts): QueueFacts {
  const tenantsAtLimit = view.stats.tenantsAtLimit?.toSorted((a, b) => a.tenant.localeCompare(b.tenant));
  return { ...view, stats: { ...view.stats, ...(tenantsAtLimit && { tenantsAtLimit }) } };
}

describe.each(releases)("a SQLite file that commit %s wrote", (release) =>
  opensWhole(
    release,
    () => (isFull ? openFile(release) : openFileInProcess(release)),
    () => openFile(release),
  ),
);

describe.each(releases)("a table that commit %s wrote", (release) => {
  const service = useInProcessService("dynamodb");
  opensWhole(release, async () => {
    const old: Facts & Pick<OldTable, "items" | "queued"> = readFacts(release, "table.json");
    const process = await serveOldTable(service, old);
    await service.queues.fill(service.tableName, old.queued);
    await process.runWorker("twice");
    return { c: process.client, old, waitHours: async (hours) => service.wait(hours * HOUR_MS) };
  });
});

describe.each(since("7dbf3cb1"))("a store in PostgreSQL that commit %s wrote", (release) => {
  const postgres = usePostgres("fsync=on");
  opensWhole(release, async () => aMinuteLater(await servePostgresCopy(release, postgres)));
});

describe.each(releases)("the client's tables that commit %s wrote", (release) => {
  const postgres = usePostgres();

  it.each([
    { user: "owner", grant: "all", options: {} },
    { user: "writer", grant: "rows", options: {} },
    { user: "migrated", grant: "rows", options: { createTables: false } },
  ])("decide prepared branches and take new transactions: $user, $options", async ({ user, grant, options }) => {
    await postgres.pool.query(`
      drop schema public cascade;
      create schema public;
      create role ${user} login ${grant === "all" ? "superuser" : ""};
      ${fixture(release, "postgres.sql")}
      ${tables("public")}
      grant usage on schema public to ${user};
      grant select, insert, update, delete on cairn_transactions, cairn_databases, orders to ${user};
    `);
    const { c, url } = await openFileInProcess(release);
    const pool = new pg.Pool({ ...postgres.pool.options, user });
    onTestFinished(() => pool.end());
    const prepared = async (): Promise<string[]> => (await c.recover()).map(({ xid }) => xid).toSorted();
    const [{ id }] = (await pool.query("select id from cairn_databases")).rows;
    const { own, others } = Object.groupBy(await prepared(), (xid) => (xid.includes(id) ? "own" : "others"));
    // The third is a hand-over of the outbox, and the others are parts of packs.
    const counts: Partial<Record<Release, number>> = { "64775ed": 2, "36adadd": 3, dd45688: 3, "7dbf3cb1": 13 };
    expect(own).toHaveLength(counts[release] ?? 17);

    const errors: unknown[] = [];
    const db = await withPostgres(new Cairn({ url }), pool, {
      ...options,
      schema: "public",
      recoverEverySeconds: 0,
      onError: (error) => errors.push(error),
    });
    // The changelog's steps are the SQL of `tables()` above, and these grants.
    if (grant === "rows")
      await expect(db.recover()).rejects.toThrow(/grant select, insert, update, delete on .*outbox/);
    await postgres.pool.query(`grant select, insert, update, delete on cairn_outbox, cairn_outbox_lock to ${user}`);
    await db.recover();
    expect(await prepared()).toEqual(others);
    await db.transaction(async (tx) => {
      await tx.query("insert into orders values ('new')");
      await tx.send("payments", { item: "new" });
    });
    await db.recover();
    await db.stop();

    const sold = [{ item: "finished" }, { item: "committed" }, { item: "new" }];
    expect((await pool.query("select item from orders")).rows).toEqual(sold);
    expect((await bodiesOf(c, "payments")).map((body) => JSON.parse(body))).toEqual(sold);
    expect(errors).toEqual([]);
  });
});

/** `start` also does what a service does at its start. */
function opensWhole(release: Release, open: () => Promise<Opened>, start = open): void {
  it("keeps its identity, settings, counters, messages and bindings", async () => {
    const { c, old } = await start();
    const { storeId, changeCounter } = expectOk(await c.storeStatus());
    expect(storeId).toBe(old.storeId);
    expect(Number(changeCounter)).toBeGreaterThanOrEqual(Number(old.changeCounter));
    // A start without `--push` ends that queue's subscription.
    for (const queue of old.queues.filter(({ queue }) => queue !== "pushed")) {
      expect(withSortedTenants(expectOk(await c.getQueue(queue.queue)))).toMatchObject(withSortedTenants(queue));
    }
    expect(expectOk(await c.recovery()).unreadable).toEqual([]);

    expectOk(await c.enqueue("bodies", [{ body: "a duplicate", deduplicationId: "once" }]), 201);
    expect(await drain(c, "bodies")).toMatchObject([
      {
        body: "grüße 🪨",
        messageId: "m-1",
        contentType: "text/plain",
        correlationId: "c",
        replyTo: "r",
        headers: { text: "a", number: 1.5, flag: true },
        // In newer releases, a queue without priorities refuses any but the default.
        priority: isNewer(release, "7e63cfae") ? 4 : 3,
        ttlSeconds: 86_400,
      },
      { body: "AP8=", bodyEncoding: "base64" },
      { body: "x".repeat(500_000) },
    ]);
    expect(await drain(c, "letters")).toMatchObject([
      { body: "rejected", deadLetter: { queue: "limited", note: "no such item" } },
    ]);
    await enqueueBodies(c, "limited", ["fits"]);
    expectRefused(await c.enqueue("limited", [{ body: "too many" }]), "resource-limit-exceeded");
    expectOk(await c.publish("events", [{ body: "paid" }], { routingKey: "order.paid" }), 201);
    expect(await bodiesOf(c, "routed")).toEqual(["paid"]);
  });

  it("delivers groups in order, behind a lease of the old version", async () => {
    const { c, old } = await open();
    const handleAll = async (): Promise<string[]> => {
      const taken = await take(c, "groups");
      if (taken.length === 0) return [];
      await acceptAll(c, taken);
      return [...bodies(taken), ...(await handleAll())];
    };
    expectOk(await c.enqueue("groups", [{ body: "a4", group: "a" }]), 201);
    expect(await handleAll()).toEqual(["b1", "b2"]);
    expect(expectOk(await c.accept([old.deliveries.a1 ?? ""])).outcomes).toMatchObject([{ status: "accepted" }]);
    expect(await handleAll()).toEqual(["a2", "a3", "a4"]);
  });

  it("delivers delayed messages when they are due", async () => {
    const { c, waitHours } = await open();
    expect(bodies(await drain(c, "delays"))).toEqual(["now"]);
    await waitHours(2);
    expect(bodies(await drain(c, "delays")).toSorted()).toEqual(["in an hour", "released"]);
    await waitHours(7 * 24);
    expect(bodies(await drain(c, "delays"))).toEqual(["in a week"]);
  });

  it("keeps the order of each session in a queue that grew twice", async () => {
    const { c } = await open();
    await enqueueBodies(c.with({ session: "a", epoch: 1 }), "grown", ["a4"]);
    expect(Object.groupBy(bodies(await drain(c, "grown")), (body) => body.charAt(0))).toEqual({
      a: ["a1", "a2", "a3", "a4"],
      b: ["b1", "b2", "b3"],
      c: ["c1", "c2", "c3"],
    });
  });

  it("runs the pending commands once", async () => {
    const { c } = await open();
    await expect.poll(async () => expectOk(await c.getSession("sender")).incompleteCommands).toBe("0");
    expect(await bodiesOf(c, "commands")).toEqual(["first", "second"]);
    await expect.poll(() => bodiesOf(c, "transient")).toEqual(["not stored yet"]);
  });

  it.each([
    ["commit", "to", "from"],
    ["rollback", "from", "to"],
  ] as const)("ends the prepared branches by %s", async (verb, full, empty) => {
    const { c } = await open();
    expect(await countsOf(c, "from")).toEqual({ available: 0, leased: 0, held: 2 });
    for (const xid of ["1.01.", "1.02."]) expectXa(await c[verb](xid), "XA_OK");
    expect(bodies(await drain(c, full))).toEqual(["stepwise", "one call"]);
    expect(await countsOf(c, empty)).toEqual({ available: 0, leased: 0, held: 0 });
  });
}

async function openFileInProcess(release: Release): Promise<Opened & { readonly url: string }> {
  return aMinuteLater(await serveCopy(release));
}

function aMinuteLater({ wait, ...served }: Awaited<ReturnType<typeof serveCopy>>): Opened & { readonly url: string } {
  wait(60);
  return { ...served, waitHours: async (hours) => wait(hours * 3_600) };
}

/** Starts the service on a copy of the file, a minute after it was written. */
async function openFile(release: Release): Promise<Opened> {
  const old: Facts = readFacts(release, "sqlite.json");
  const dataDir = mkdtempSync(join(tmpdir(), "cairn-upgrade-"));
  writeFileSync(join(dataDir, "cairn.sqlite"), gunzipSync(fixture(release, "cairn.sqlite.gz")));
  let aheadMs = Date.parse(old.writtenAt) + 60_000 - Date.now();
  const start = (): Promise<Service> => {
    const env = {
      ...clockAhead(aheadMs),
      DYNAMODB_ENDPOINT: undefined,
      SQS_ENDPOINT: undefined,
      CAIRN_TABLE: undefined,
    };
    return startService({ dataDir, env });
  };
  let service = await start();
  onTestFinished(async () => {
    await service.stop();
    rmSync(dataDir, { recursive: true });
  });
  return {
    c: client(() => service.baseUrl),
    old,
    async waitHours(hours) {
      await service.stop();
      aheadMs += hours * HOUR_MS;
      service = await start();
    },
  };
}

// tags: nightly not-on-postgres-store not-on-dynamodb
/** What `cairn reconcile` can't repair, and its other ways: an old backup, no backup, and a dry run. */
import { join } from "node:path";
import pg from "pg";
import { expect, it } from "vitest";
import { isUnavailable } from "../../../client/src/errors.ts";
import type { Message } from "../../../client/src/index.ts";
import { xidOf } from "../../../client/src/xid-format.ts";
import { loadHold } from "../../../shared/broker/restore/hold.ts";
import { digestOf } from "../../../shared/telemetry/database-ids.ts";
import { usePostgres } from "../../support/postgres.ts";
import { runCairn } from "../cli/cairn.ts";
import { newFolder } from "../disk/rig.ts";
import {
  type Application,
  COMMITS,
  depthOf,
  newDatabase,
  newName,
  onPostgres,
  openSite,
  type Site,
  type StoreKind,
} from "./site.ts";

const postgres = usePostgres();
const HOURS = 3_600;

const reportTrouble = ({ cairn }: Site): Promise<unknown> =>
  cairn.connection.call("PUT", "/sessions/db-0123456789abcdef", {
    body: { timeoutSeconds: 1 },
    headers: { "cairn-heartbeat": "name=bank&waiting=0&setAside=0&oldestAgeSeconds=0&trouble=refused" },
  });

/** A site with the queue `jobs`, and a backup that has the job `a` and lacks the job `b`. */
async function begin(kind: StoreKind = "sqlite", before?: (site: Site, app: Application) => Promise<unknown>) {
  const site = await openSite(kind, postgres);
  const app = await onPostgres(site, postgres, { outbox: true });
  const send = async (job: string, queue = "jobs", { db } = app): Promise<void> => {
    await db.transaction((tx) => tx.send(queue, job));
    await db.flush();
  };
  await site.cairn.queue("jobs").declare();
  await send("a");
  await before?.(site, app);
  const backup = await site.backUp();
  await send("b");
  const jobs = async (queue = "jobs"): Promise<string> => {
    await site.start();
    const { messages } = await site.cairn.connection.call<{ messages: { body: string }[] }>(
      "GET",
      `/queues/${queue}/messages`,
    );
    await site.kill();
    return messages.map(({ body }) => JSON.parse(body)).join(" ");
  };
  const { records } = site;
  /** The command names the problem, and changes nothing. */
  const refuses = async (problem: string, args = site.reconciling()): Promise<string> => {
    const before = await records();
    const ran = await site.run(...args);
    expect(ran).toEqual({ code: 2, err: "", out: expect.stringContaining(problem) });
    expect(await records()).toEqual(before);
    await site.inStore(async (store) => expect(await loadHold(store)).toBeDefined());
    return ran.out;
  };
  const acceptLosses = () => site.succeeds(...site.reconciling("--accept-losses"));
  return { site, app, backup, send, jobs, records, refuses, acceptLosses };
}

it("a dry run counts, and changes nothing", async () => {
  const { site, backup, records, jobs } = await begin();
  await site.restore(backup);
  const before = await records();
  const out = await site.succeeds(...site.reconciling("--dry-run"));
  expect(out).toContain("transactions that the backup lacks: 1\n");
  expect(out).toContain("jobs and timers to send again: 1\n");
  expect(out).toMatch(/^note +The log has no finished job of jobs\. .*\(jobs: at most 2\)$/m);
  expect(await records()).toEqual(before);
  await site.succeeds(...site.reconciling());
  expect(await jobs()).toBe("a b");
  expect(await site.run(...site.reconciling())).toMatchObject({
    code: 0,
    out: expect.stringContaining("is already reconciled"),
  });
});

it("after a second restore, leaves out a lost send whose handler seems older than the send", async () => {
  const { site, app, backup, jobs } = await begin();
  const consumer = app.db.consume(site.cairn.queue("jobs"), () => {});
  await expect.poll(() => depthOf(site, "jobs"), { timeout: 30_000 }).toBe(0);
  await consumer.stop();
  await site.restore(backup);
  await site.succeeds(...site.reconciling());
  const second = await site.backUp();
  // Two databases' clocks never agree fully. Here, the start of the search for lost sends lies between the two records.
  await app.query(
    `update cairn_transactions
     set decided_at = to_timestamp(${second.atMs / 1_000} - case when sent is null then 150 else 90 end)`,
  );
  await site.restore(second);
  await site.succeeds(...site.reconciling());
  expect(await jobs()).toBe("");
});

it("names a database that is missing, by the digest of its id", async () => {
  const { site, app, backup, jobs, refuses } = await begin("sqlite", (site) => onPostgres(site, postgres));
  const [, other = ""] = await Promise.all(site.applications.map(({ db }) => db.databaseId()));
  await site.restore(backup);
  const out = await refuses(`(${digestOf(other)}) has used this store, but no --from`, [
    "reconcile",
    ...site.flags(),
    "--from",
    app.url,
  ]);
  expect(out).not.toContain(other);
  const withWrongUrl = site.reconciling("--from", await newDatabase(postgres));
  await refuses("has no tables of Cairn that know this store", withWrongUrl);
  await site.succeeds(...withWrongUrl, "--accept-losses");
  expect(await jobs()).toBe("a b");
  await site.start();
  expect(await site.cairn.connection.call("GET", "/store/status")).toMatchObject({ restore: { hasLosses: true } });
});

it("names the transactions that have no log", async () => {
  const { site, app, backup, send, jobs, refuses, acceptLosses } = await begin();
  await app.query(`update cairn_transactions set jobs = null, sent = null where sent like '%"b%'`);
  await send("c");
  await site.restore(backup);
  await refuses("has commits without a log, whose jobs may be lost or run again. (transactions: 1, the last at 20");
  await acceptLosses();
  expect(await jobs()).toBe("a c");
});

it("waits for a queue that the backup lacks, which a held service can declare", async () => {
  const { site, backup, send, jobs, refuses } = await begin();
  await site.cairn.queue("new").declare();
  await send("c", "new");
  await site.restore(backup);
  await refuses("The queue new is missing");
  await site.start();
  await site.cairn.queue("new").declare();
  expect(await site.run(...site.reconciling())).toMatchObject({
    code: 1,
    err: expect.stringContaining("stop it first"),
  });
  await site.kill();
  await site.succeeds(...site.reconciling());
  expect([await jobs(), await jobs("new")]).toEqual(["a b", "c"]);
});

it("names a binding that the backup lacks, whose queue gets its copies all the same", async () => {
  const { site, app, backup, jobs, refuses, acceptLosses } = await begin("sqlite", ({ cairn }) =>
    cairn.exchange("events").create({ type: "fanout" }),
  );
  await site.cairn.exchange("events").bind("jobs");
  await app.db.transaction((tx) => tx.publish("events", "", "c"));
  await app.db.flush();
  await site.restore(backup);
  await refuses('The binding of queue jobs to exchange "events" is missing');
  await acceptLosses();
  expect(await jobs()).toBe("a b c");
});

it("names a publish whose routes the log lacks", async () => {
  const { site, app, backup, jobs, refuses, acceptLosses } = await begin("sqlite", async ({ cairn }) => {
    await cairn.exchange("events").create({ type: "fanout" });
    await cairn.exchange("events").bind("jobs");
  });
  await app.db.transaction((tx) => tx.publish("events", "", "c"));
  await app.db.flush();
  await app.query("update cairn_transactions set sent = sent::jsonb - 'routes'");
  await site.restore(backup);
  await refuses("The log doesn't say where some publishes went");
  await acceptLosses();
  expect(await jobs()).toBe("a b c");
});

it.each(["no time", "a late time", "a wrong year first", "a newer job in the store"])(
  "finds the start of the loss in a store that was copied back, with %s",
  async (how) => {
    const { site, app, jobs, send } = await begin();
    // The copy is of a store that was reconciled once.
    await site.restore(await site.backUp());
    await site.succeeds(...site.reconciling());
    const copy = await site.records();
    await site.start();
    await app.db.recover();
    await send("c");
    // The newest commit is one that the copy knows, as if it had been prepared early.
    await app.query(
      "update cairn_transactions set decided_at = now() where decided_at = (select min(decided_at) from cairn_transactions where outcome = 'committed')",
    );
    await site.passTime(HOURS);
    await site.lose();
    await site.start();
    await site.kill();
    await site.fill(copy);
    if (how === "a newer job in the store") {
      await site.start();
      await site.cairn.queue("other").declare();
      await site.cairn.queue("other").send("x");
      await site.kill();
    }
    if (how === "a wrong year first") await site.run("reconcile", ...site.flags(), "--since", "2020-01-01T00:00:00Z");
    await site.succeeds(...site.reconciling(...(how === "a late time" ? ["--since", "1m"] : [])));
    expect(await jobs()).toBe("a b c");
  },
);

it("doesn't keep a dead letter's job, which the repair of a table has put back", async () => {
  const { site, backup, jobs } = await begin("dynamodb", async ({ cairn }) => {
    for await (const job of cairn.queue("jobs").deliveries()) return job.reject("frozen");
  });
  await site.restore(backup);
  await site.succeeds(...site.reconciling());
  expect(await jobs()).toBe("b");
});

it("with --accept-losses, a missing queue costs a transaction only the jobs for that queue", async () => {
  const { site, app, backup, jobs, acceptLosses } = await begin();
  await site.cairn.queue("new").declare();
  await app.db.transaction(async (tx) => {
    for (const queue of ["new", "jobs"]) await tx.send(queue, "c");
  });
  await app.db.flush();
  await site.restore(backup);
  expect(await acceptLosses()).toContain("The queue new is missing");
  expect(await jobs()).toBe("a b c");
});

it("stops at a transaction that a full queue refuses, and goes on a day later without sending any twice", async () => {
  const { site, app, backup, send, jobs } = await begin("sqlite", (site) =>
    site.cairn.queue("small").declare({ maxMessages: 1 }),
  );
  // A stored job shows that its send was repeated. For a timer that fires and is cancelled, only the outcomes of the branches show it.
  await app.db.transaction((tx) => tx.schedule("jobs", "timer", "t", { inSeconds: 60 }));
  await expect.poll(() => site.cairn.queue("jobs").timer("timer")).toBeDefined();
  await site.passTime(120);
  await app.db.transaction((tx) => tx.cancelTimer("jobs", "timer"));
  await site.cairn.queue("small").change({ maxMessages: 9 });
  for (const job of "cd") await send(job, "small");
  await send("e");
  await site.restore(backup);
  expect(await site.run(...site.reconciling())).toMatchObject({
    code: 2,
    out: expect.stringContaining("The store refuses"),
  });
  expect(await jobs()).toBe("a b t");
  await site.passTime(26 * HOURS);
  await site.expire();
  await site.start();
  await site.cairn.queue("small").change({ maxMessages: 9 });
  await site.kill();
  await site.succeeds(...site.reconciling());
  expect([await jobs(), await jobs("small")]).toEqual(["a b t e", "c d"]);
});

it.each(["sqlite", "postgres", "dynamodb"] as const)(
  "reaches back 45 hours in %s, and names an older backup",
  async (kind) => {
    const { site, backup, jobs, refuses } = await begin(kind);
    await site.kill();
    await site.passTime(45 * HOURS);
    await site.restore(backup);
    await site.expire();
    await site.succeeds(...site.reconciling());
    expect(await jobs()).toBe("a b");
    await site.passTime(1.5 * HOURS);
    await site.restore(backup);
    await refuses("The backup is more than 46 hours old");
  },
);

it("doesn't take a send for forgotten that an earlier repair has left out, because its job was handled", async () => {
  const { site, app, backup, send, jobs } = await begin("postgres");
  const consumer = app.db.consume("jobs", () => {}, { waitSeconds: 1 });
  await expect.poll(async () => (await app.query("select from cairn_transactions where jobs <> ''")).length).toBe(2);
  await consumer.stop();
  await site.restore(backup);
  await site.succeeds(...site.reconciling());
  await site.start();
  await send("c");
  const second = await site.backUp();
  await site.kill();
  await site.passTime(30 * HOURS);
  await site.restore(second);
  await site.succeeds(...site.reconciling());
  expect(await jobs()).toBe("c");
});

it("removes a job that was handled before the backup, and that the repair of a table has put back", async () => {
  const { site, backup, jobs } = await begin("dynamodb", async (site, app) => {
    const { deliveries } = await site.cairn.connection.call<{ deliveries: [never] }>(
      "POST",
      "/queues/jobs/deliveries",
      { body: {} },
    );
    await app.db.transaction((tx) => tx.accept(Object.assign(deliveries[0], { queue: "jobs" })));
    await expect.poll(() => depthOf(site, "jobs")).toBe(0);
    await site.passTime(HOURS);
  });
  await site.restore(backup);
  await site.succeeds(...site.reconciling());
  expect(await jobs()).toBe("b");
});

it("doesn't put a job back that an earlier repair has committed and removed, long after it was handled", async () => {
  let xid = "";
  const { site, app, backup, jobs } = await begin("dynamodb", async ({ cairn }, { db, query }) => {
    const gtrid = (await db.databaseId()) + newName().slice(1).repeat(2);
    xid = xidOf(gtrid);
    const enqueue = [{ queue: "jobs", messages: [{ body: '"in doubt"' }] }];
    await cairn.connection.call("POST", `/dtx/${xid}/prepare`, { body: { enqueue } });
    await query(`insert into cairn_transactions (gtrid, outcome, jobs) values ('${gtrid}', 'committed', '')`);
  });
  await site.cairn.connection.call("POST", `/dtx/${xid}/commit`, { body: {} });
  const consumer = app.db.consume("jobs", () => {}, { waitSeconds: 1 });
  await expect.poll(() => depthOf(site, "jobs")).toBe(0);
  await consumer.stop();
  await site.kill();
  await site.passTime(HOURS);
  await site.restore(backup);
  await site.succeeds(...site.reconciling());

  // The newest records of this backup are those of the repair.
  await site.restore(await site.backUp());
  await site.succeeds(...site.reconciling());
  expect(await jobs()).toBe("");
});

it("doesn't send a job again whose transaction the store has only forgotten", async () => {
  const { site, backup, jobs, acceptLosses } = await begin();
  await site.cairn.connection.call("POST", "/queues/jobs/deliveries", { body: { settle: "none" } });
  await site.kill();
  await site.passTime(30 * HOURS);
  await site.expire();
  const ran = await site.run(...site.reconciling("--since", new Date(backup.atMs).toISOString()));
  expect(ran).toMatchObject({ code: 2, out: expect.stringContaining("The store has forgotten") });
  await acceptLosses();
  expect(await jobs()).toBe("b");
});

it.each(["sqlite", "postgres", "dynamodb"] as const)(
  "fills a new store in %s, with which the outbox goes on",
  async (kind) => {
    const { site, app, send, jobs } = await begin(kind);
    const consumer = app.db.consume("jobs", () => void consumer.stop(), {
      concurrency: 1,
      waitSeconds: 1,
    });
    await expect.poll(async () => (await app.query("select from cairn_transactions where jobs <> ''")).length).toBe(1);
    await consumer.stop();
    await site.lose();
    const ran = await site.run(...site.reconciling("--since", "2d"));
    expect(ran).toMatchObject({ code: 2, out: expect.stringContaining("The queue jobs is missing") });
    await site.start();
    await site.cairn.queue("jobs").declare();
    await app.db.recover();
    await site.kill();
    expect(await site.succeeds(...site.reconciling())).toContain("This store is new");
    await site.start();
    await send("c");
    await site.kill();
    expect(await jobs()).toBe("b c");
  },
);

it.each(["stays", "is moved away"])(
  "fills a new store after the applications have seen an empty one, which %s",
  async (what) => {
    const { site, app, send, jobs } = await begin();
    const seeEmptyStore = async (): Promise<void> => {
      await site.start();
      await site.cairn.queue("jobs").declare();
      await expect(app.db.recover().then(() => send("c"))).rejects.toThrow(
        "restore its backup or run `cairn reconcile`",
      );
      await reportTrouble(site);
      await site.kill();
    };
    await site.lose();
    if (what === "is moved away") {
      await seeEmptyStore();
      await site.lose();
      // A run that fails leaves a held store, which the applications then see, too.
      expect(await site.run(...site.reconciling("--since", "2d", "--lost", "wrong"))).toMatchObject({ code: 1 });
      await site.start();
      await site.cairn.queue("jobs").declare();
      await app.db.recover().catch(() => {});
      await site.kill();
    } else await seeEmptyStore();
    expect(await site.succeeds(...site.reconciling("--since", "2d"))).toContain("This store is new");
    await site.start();
    await app.db.recover();
    await send("d");
    await site.kill();
    expect((await jobs()).replace(" c", "")).toBe("a b d");
  },
);

it("doesn't call a restored store new, although no database had used it before its backup", async () => {
  const site = await openSite("sqlite", postgres);
  await site.cairn.queue("jobs").declare();
  const backup = await site.backUp();
  const { db } = await onPostgres(site, postgres, { outbox: true });
  await db.transaction((tx) => tx.send("jobs", "a"));
  await db.flush();
  await site.restore(backup);

  expect(await site.succeeds(...site.reconciling())).toMatch(/^(?!.*is new).*No database had committed/s);
  await site.start();
  expect(await depthOf(site, "jobs")).toBe(1);
});

it("repairs a backup that was copied back by hand, which the server has held from its start", async () => {
  const { site, send, jobs } = await begin();
  const data = newFolder();
  await site.succeeds("backup", join(data, "cairn.sqlite"), ...site.flags());
  await send("c");
  await site.kill();
  site.moveTo({ data });
  await site.start();
  expect(await site.cairn.connection.call("GET", "/store/status")).toMatchObject({ holdReason: "restore" });
  expect(site.log()).toContain("This store is held");
  await site.kill();

  await site.succeeds(...site.reconciling());
  expect(await jobs()).toBe("a b c");
});

it("takes the session of a relay's troubles for no database", async () => {
  const { site, backup, jobs } = await begin("sqlite", reportTrouble);
  await site.restore(backup);
  await site.succeeds(...site.reconciling());
  expect(await jobs()).toBe("a b");
});

it("says that a folder is missing", async () => {
  const data = join(newFolder(), "deleted");
  const said = [
    await runCairn(["reconcile", "--data", data]),
    await runCairn(["backup", `${data}.sqlite`, "--data", data]),
  ];
  expect(said.map(({ err }) => err)).toEqual([
    expect.stringMatching(/no folder .*--since 2d/),
    expect.stringContaining("no folder"),
  ]);
});

it("names a store that was used between the loss and the restore, and takes its jobs with --lost", async () => {
  const { site, app, backup, send, jobs, refuses } = await begin();
  await site.lose();
  await site.start();
  await site.cairn.queue("jobs").declare();
  await app.db.takeAsOwn();
  await send("c");
  const { storeId } = await site.cairn.connection.call<{ storeId: string }>("GET", "/store/status");
  await site.restore(backup);
  await refuses(`add --lost ${storeId}`);
  expect(await site.succeeds(...site.reconciling("--lost", storeId))).toContain("database resume --url SERVICE");
  expect(await jobs()).toBe("a b c");
});

it.each(["the same store", "an empty store"])(
  "reads the commits under an id for %s that has been replaced",
  async (where) => {
    const { site, app, backup, send, jobs, refuses } = await begin();
    const lost: string[] = [];
    const storeId = async () => (await site.cairn.connection.call<{ storeId: string }>("GET", "/store/status")).storeId;
    if (where === "an empty store") {
      await site.lose();
      await site.start();
      await site.cairn.queue("jobs").declare();
      lost.push("--lost", await storeId());
    }
    const replaceId = async () => {
      await app.query(`delete from cairn_databases where store_id = '${await storeId()}'`);
      await app.db.takeAsOwn();
    };
    await replaceId();
    await send("c");
    await replaceId();
    await site.restore(backup);
    // In the first case, the store can't tell whether its database has adopted it, or a copy.
    await refuses(lost.length > 0 ? "has commits from before an adopt" : "no --from names it");
    await site.succeeds(...site.reconciling(...(lost.length > 0 ? lost : ["--accept-losses"])));
    expect(await jobs()).toBe("a b c");
  },
);

it("decides nothing by an outdated copy of a database", async () => {
  const { site, app, backup, refuses } = await begin();
  await app.query("update cairn_databases set turn = 0");
  await site.restore(backup);
  await refuses("is a copy, or was restored itself");
});

it("names jobs that it can't tell apart, because their sender has repeated a mark", async () => {
  const twins = ["c", "d"].map((job) => ({ body: JSON.stringify(job), mark: "7" }));
  const { site, app, backup, jobs, refuses, acceptLosses } = await begin("sqlite", async ({ cairn }) => {
    await cairn.queue("twins").declare();
    await cairn.connection.call("POST", "/queues/twins/messages", { body: { messages: twins } });
  });
  const { deliveries } = await site.cairn.connection.call<{ deliveries: [never] }>("POST", "/queues/twins/deliveries", {
    body: {},
  });
  await app.db.transaction((tx) => tx.accept(Object.assign(deliveries[0], { queue: "twins" })));
  await site.restore(backup);
  await refuses('Several jobs on twins have the id "7"');
  await acceptLosses();
  expect(await jobs("twins")).toBe("c d");
});

it("waits for a transaction that has written its record, and has yet to commit", async () => {
  const { site, app, backup, jobs } = await begin();
  const gtrid = `${await app.db.databaseId()}${"c".repeat(24)}`;
  await site.restore(backup);
  const late = new pg.Client({ connectionString: app.url });
  await late.connect();
  site.closers.push(() => late.end());
  const sent = JSON.stringify({ enqueue: [{ queue: "jobs", messages: [{ body: '"c"' }] }] });
  await late.query("begin");
  await late.query("insert into cairn.cairn_transactions values ($1, 'committed', now(), '', $2)", [gtrid, sent]);
  const reconciling = site.succeeds(...site.reconciling());
  await expect
    .poll(async () => (await app.query("select from pg_locks where not granted")).length, { timeout: 120_000 })
    .toBe(1);
  await late.query("commit");
  await reconciling;
  expect(await jobs()).toBe("a b c");
});

it("a running application reports no loss if the store was lost between the two phases of its transactions", async () => {
  const site = await openSite("sqlite", postgres);
  const errors: unknown[] = [];
  const { db } = await onPostgres(site, postgres, { onError: (error: unknown) => void errors.push(error) });
  const [jobs, replies] = [await site.cairn.queue("jobs").declare(), await site.cairn.queue("replies").declare()];
  await jobs.sendAll(["a", "b", "c"].map((body) => ({ body })));
  const backup = await site.backUp();
  const path = "/queues/jobs/deliveries";
  const body = { maxMessages: 3, leaseSeconds: 600 };
  const { deliveries } = await site.cairn.connection.call<{ deliveries: Message[] }>("POST", path, { body });
  site.failingCalls = COMMITS;
  // Only one of them has anything to send again. They may share a pack.
  await Promise.all(
    deliveries.map((job, i) =>
      db.transaction(async (tx) => {
        await tx.accept(job);
        if (i === 0) await tx.send(replies, "reply");
      }),
    ),
  );
  await site.restore(backup);
  await site.succeeds(...site.reconciling());
  site.failingCalls = undefined;
  await site.start();
  await db.recover();
  await db.stop();
  expect(errors.filter((error) => !isUnavailable(error))).toEqual([]);
  expect([await depthOf(site, "jobs"), await depthOf(site, "replies")]).toEqual([0, 1]);
});

it("keeps a password out of its error, and the store held", async () => {
  const { site, app, backup } = await begin();
  await site.restore(backup);
  const wrong = Object.assign(new URL(app.url), { pathname: "/missing", username: "a%40b", password: "hush" }).href;
  const ran = await site.run(...site.reconciling("--from", wrong));
  expect(ran).toMatchObject({
    code: 1,
    err: expect.stringMatching(/cannot use postgres:\/\/127.*\/missing: .*"a@b" does not exist/),
  });
  expect(ran.err).not.toContain("hush");
  await site.inStore(async (store) => expect(await loadHold(store)).toBeDefined());
});

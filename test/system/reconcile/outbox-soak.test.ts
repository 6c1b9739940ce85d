// tags: nightly needs-pgbouncer not-on-postgres-store not-on-dynamodb
/** Four processes share an outbox, and are killed and frozen at random moments. `LONG=1` gives each case ten times the faults. */
import { type ChildProcess, fork } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import pg from "pg";
import { describe, expect, it, onTestFinished } from "vitest";
import type { Cairn } from "../../../client/src/index.ts";
import { openCairn } from "../../../local/index.ts";
import { useMysql } from "../../support/mysql.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { wait } from "../../support/poll.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startPgbouncer } from "../../support/servers/postgres.ts";
import { timesOf } from "../../support/suite/size.ts";
import { onMysql } from "./mysql.ts";
import { type Application, newDatabase, onPostgres, openSite, type Site } from "./site.ts";
import type { Sender } from "./soak-sender.ts";

const postgres = usePostgres();
const groups = ["a", "b", "c", "é", "😀"];
const FAULTS = timesOf(4, 4, 40);
const patiently = { timeout: 300_000, interval: 500 };

async function soak(
  cairn: Cairn,
  { db, query }: Pick<Application, "db" | "query">,
  sender: Omit<Sender, "groups">,
  site?: Site,
) {
  const [grouped, others] = await Promise.all(
    ["grouped", "others", "finals"].map((name) => cairn.queue<{ id: string }>(name).declare()),
  );
  await cairn.exchange("events").create({ type: "fanout" });
  await cairn.exchange("events").bind("grouped");
  await query("create table ledger (id varchar(36), number int, turn int)");
  await query("create table turns (number int primary key, turn int)");
  await query(`insert into turns values ${groups.map((_, number) => `(${number}, 0)`)}`);
  const start = async (): Promise<ChildProcess> => {
    const child = fork(new URL("./soak-sender.ts", import.meta.url), [JSON.stringify({ ...sender, groups })]);
    onTestFinished(() => void child.kill("SIGKILL"));
    await Promise.race([
      once(child, "message"),
      once(child, "exit").then(() => expect.unreachable("a sender has not started")),
    ]);
    return child;
  };
  const work = async (): Promise<void> => {
    const count = async () => Number((await query("select count(number) as count from ledger"))[0]?.count);
    await expect.poll(count, patiently).toBeGreaterThan((await count()) + 20);
  };
  const children = await Promise.all([1, 2, 3, 4].map(start));
  const backup = await work().then(() => site?.backUp());
  for (let fault = 0; fault < FAULTS; fault++) {
    await work();
    const [child] = children.splice(randomInt(4), 1) as [ChildProcess];
    child.kill(fault % 2 ? "SIGSTOP" : "SIGKILL");
    // Longer than a claim.
    children.push(
      (await (fault % 2 ? wait(4_000).then(() => child.kill("SIGCONT") && child) : start())) as ChildProcess,
    );
    if (site === undefined || backup === undefined || fault !== FAULTS / 2) continue;
    await site.restore(backup);
    await site.succeeds(...site.reconciling());
    await site.start();
  }
  await work();
  await Promise.all(children.map((child) => child.kill("SIGKILL") && once(child, "exit")));
  const inDoubt = async () => {
    await db.recover();
    return (await cairn.connection.call<{ branches: unknown[] }>("GET", "/dtx")).branches;
  };
  await expect.poll(inDoubt, patiently).toEqual([]);
  await db.flush({ withinMs: patiently.timeout });

  const ledger = await query("select id, number from ledger order by turn");
  const [inGroups = [], plain = []] = await Promise.all(
    [grouped, others].map(
      (queue) => Array.fromAsync(queue?.messages() ?? []) as Promise<{ body: { id: string }; group?: string }[]>,
    ),
  );
  const idsOf = (number: number | null) => ledger.filter((row) => row.number === number).map(({ id }) => id);
  expect(plain.map(({ body }) => body.id).toSorted()).toEqual(idsOf(null).toSorted());
  for (const [number, group] of groups.entries())
    expect(inGroups.filter((job) => job.group === group).map(({ body }) => body.id)).toEqual(idsOf(number));
  console.log(`${ledger.length} jobs, ${inGroups.length} of them in groups, and ${FAULTS} faults`);
}

const pooled = async (url: string): Promise<string> => {
  const { hostname: host, port, username: user } = new URL(url);
  const pooler = await startPgbouncer({
    connection: { host, port: Number(port), user, database: "postgres" },
    stop: async () => {},
  });
  onTestFinished(pooler.stop);
  return Object.assign(new URL(url), { port: pooler.connection.port }).href;
};

describe("no job is lost, doubled or reordered", () => {
  it.each(["directly", "through PgBouncer"])("embedded, %s", async (way) => {
    const url = await newDatabase(postgres);
    const pool = new pg.Pool({ connectionString: url }).on("error", () => {});
    const { cairn, db } = await openCairn(pool, {
      log() {},
      onError() {},
      allowFsyncOff: true,
      recoverEverySeconds: 0,
    });
    onTestFinished(() => cairn.stop().finally(() => pool.end()));
    const query = async (text: string) => (await pool.query(text)).rows;
    await soak(cairn, { db, query }, way === "directly" ? { url } : { url: await pooled(url), direct: url });
  });

  it.each(["directly", "through PgBouncer"])("with a separate service, %s, and across a restore", async (way) => {
    const site = await openSite("sqlite", postgres);
    const application = await onPostgres(site, postgres);
    const url = way === "directly" ? application.url : await pooled(application.url);
    await soak(site.cairn, application, { url, service: site.url }, site);
  });

  describe.each(flavours)("on %s", (flavour) => {
    const mysql = useMysql(flavour);

    it("and across a restore", async () => {
      const site = await openSite("sqlite", postgres);
      const application = await onMysql(site, mysql);
      await soak(site.cairn, application, { url: application.url, service: site.url }, site);
    });
  });
});

/** Lets the release's service and client do all the work in each kind of store, and collects what they have written. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { createPool } from "mysql2/promise";
import pg from "pg";
import { withStops } from "../../bench/peers/stage.ts";
import type { MessageSource } from "../../local/triggers/event-source.ts";
import { type Client, clientOf } from "../support/http/client.ts";
import { startMysql } from "../support/servers/mysql.ts";
import { startPostgres, urlOf } from "../support/servers/postgres.ts";
import { expectOk } from "../support/steps/moves.ts";
import { HELD } from "../system/upgrade/releases.ts";
import type { Code } from "./code.ts";
import type { Files } from "./files.ts";
import { twoLosses } from "./held/losses.ts";
import { type Given, type Serve, START_MS, type Stage, type Story, type Work } from "./stage.ts";
import { type NewStore, newFile, newPostgresStore, newTable } from "./stores.ts";
import { allWork } from "./work/all.ts";

export const dataFiles = (code: Code, scratch: string): Promise<Files> =>
  withStops(async (defer) => {
    // The service refuses to keep its store on a server with `fsync=off`.
    const postgresServer = await startPostgres("fsync=on");
    defer(postgresServer.stop);
    const mysqlServer = await startMysql("mariadb");
    defer(mysqlServer.stop);
    const [postgres, mysql] = [new pg.Pool(postgresServer.connection), createPool(mysqlServer.connection)];
    for (const pool of [postgres, mysql]) defer(() => pool.end());
    const urls = { postgres: urlOf(postgresServer), mysql: mysqlServer.url };
    const given = { code, postgres, mysql, urls };
    const files: Record<string, string | Buffer> = {};
    for (const [folder, story] of Object.entries(stories)) {
      for (const open of [newFile, newTable, () => newPostgresStore(code, urls.postgres)]) {
        await postgres.query("drop schema if exists public, cairn_service cascade; create schema public");
        const [tables] = await mysql.query({ sql: "show tables", rowsAsArray: true });
        for (const table of Object.values(tables)) await mysql.query(`drop table ${table}`);
        const clock = setClock(folder === HELD ? realNow() : START_MS);
        const store = await open(code, mkdtempSync(join(scratch, "store-")));
        console.log(`writing the ${folder === HELD ? "held " : ""}${store.kind}`);
        const kept = { ...given, ...clock, deliveries: {}, jobs: {}, answers: {}, files: {} };
        const serve: Serve = (...works) => serveFor(works, store, kept);
        const facts = await story(serve, store, kept);
        const written: Files = { ...(await store.finish(facts)), ...kept.files };
        for (const [name, content] of Object.entries(written)) files[folder + name] = content;
      }
    }
    return files;
  });

/** By their folders. */
const stories: Readonly<Record<string, Story>> = { "": (serve) => serve(...allWork), [HELD]: twoLosses };

const realNow = Date.now;

function setClock(startMs: number): Pick<Stage, "wait" | "stopClock"> {
  let aheadMs = startMs - realNow();
  let stoppedAtMs: number | undefined;
  Date.now = () => stoppedAtMs ?? realNow() + aheadMs;
  return {
    wait: (seconds) => {
      aheadMs += seconds * 1_000;
      stoppedAtMs = undefined;
    },
    stopClock: () => {
      stoppedAtMs = Date.now();
    },
  };
}

async function serveFor(works: readonly Work[], { kind, storage }: NewStore, given: Given): Promise<object> {
  // An outline would take the place of the quiet pick list.
  process.env.CAIRN_OUTLINE_MB = kind === "SQLite file" ? "0" : "";
  const { url, runSchedule, stop } = await given.code.runService(
    { ...storage, sources: { commands: silentSource(), "failed-commands": silentSource() } },
    {
      scheduleSeconds: 0,
      secrets: { CAIRN_SECRET_SHOP: `whsec_${btoa("twenty-four bytes or more")}` },
      push: { pushed: () => Promise.reject(new Error("the function fails")) },
      log() {},
    },
  );
  // The work replaces `fetch` while the release's client runs.
  const { fetch } = globalThis;
  const stage: Stage = {
    ...given,
    kind,
    url,
    c: clientOf((path, request) => fetch(url + path, request)),
    store: storage.store(),
    runSchedule,
  };
  const doAll = async (): Promise<object> => {
    for (const work of works) await work(stage);
    return factsOf(stage);
  };
  return doAll().finally(stop);
}

/** Gives the worker no message. */
function silentSource(): MessageSource {
  const { promise, resolve } = Promise.withResolvers<[]>();
  const ignore = async (): Promise<void> => {};
  const close = (): void => resolve([]);
  return { arn: "none", receive: () => promise, remove: ignore, retryLater: ignore, giveBack: ignore, close };
}

/** What the service says last. */
async function factsOf({ c, deliveries, jobs, answers }: Stage): Promise<object> {
  const queues = await queuesOf(c);
  const { storeId, changeCounter, format } = expectOk(await c.storeStatus());
  const writtenAt = new Date(Date.now()).toISOString();
  return { writtenAt, storeId, format, changeCounter, deliveries, jobs, answers, queues };
}

/** The worker changes these as soon as a service starts. */
const WITH_PENDING_COMMANDS = ["commands", "transient"];

async function queuesOf(c: Client, cursor?: string): Promise<readonly object[]> {
  const page = expectOk(await c.listQueues({ cursor }));
  const queues: object[] = [];
  for (const { queue } of page.queues.filter(({ queue }) => !WITH_PENDING_COMMANDS.includes(queue))) {
    const view = expectOk(await c.getQueue(queue));
    // The age changes with the clock.
    queues.push({ ...view, stats: { ...view.stats, oldestAgeSeconds: undefined } });
  }
  return page.cursor === undefined ? queues : [...queues, ...(await queuesOf(c, page.cursor))];
}

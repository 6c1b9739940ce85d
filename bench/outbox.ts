/** Whether the queues of an outbox wait for each other, and how many jobs it carries to a distant service. */
import { EventEmitter, once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { openCairn } from "../local/index.ts";
import { chosen, median } from "./peers/contest.ts";
import { type Defer, startOnFile, startPool, withStops } from "./peers/stage.ts";
import { lineOf } from "./support/table.ts";

const MOST_WAIT = 3;
const DISTANCE_MS = 200;
const LONE_JOBS = 21;
const WIDTHS = [56, 22, 20, 7];

interface Result {
  readonly figure: string;
  readonly target: string;
  readonly isMet: boolean;
}

interface Row {
  readonly name: string;
  measure(scale: number, defer: Defer): Promise<Result>;
}

type Kind = "plain" | "keyed";

const rows: readonly Row[] = [
  ...(["embedded", "separate"] as const).flatMap((way) => [
    loneJob(way, "an import of 50,000 plain jobs", "imports", 50_000, "plain"),
    loneJob(way, "an import of 50,000 keyed jobs", "imports", 50_000, "keyed"),
    loneJob(way, "a million refused rows", "missing", 1_000_000, "keyed"),
  ]),
  distant("plain", 20_000, 1_000),
  distant("keyed", 4_000, 200),
];

/** Prints a table in Markdown. False if a row misses its target. */
export async function measureOutbox(print: (line: string) => void, only?: string, scale = 1): Promise<boolean> {
  print(lineOf(WIDTHS, ["case", "measured", "target", "verdict"]));
  print(lineOf(WIDTHS));
  let areMet = true;
  for (const row of chosen(rows, only)) {
    const { figure, target, isMet } = await withStops((defer) => row.measure(scale, defer));
    print(lineOf(WIDTHS, [row.name, figure, target, isMet ? "met" : "missed"]));
    areMet &&= isMet;
  }
  return areMet;
}

/** The job has a key, so that it always goes through the outbox. An import that ends too early is repeated. */
function loneJob(way: "embedded" | "separate", burden: string, queue: string, count: number, kind: Kind): Row {
  const measure: Row["measure"] = async (scale, defer) => {
    const { pool, cairn, db } = await open(way === "separate" ? await startService(defer) : undefined, defer);
    const starts = new EventEmitter();
    (await cairn.queue("mails").declare()).consume(() => void starts.emit("start", performance.now()));
    const waitMs = async (before: () => Promise<unknown>): Promise<number> => {
      const all: number[] = [];
      while (all.length < LONE_JOBS) {
        await before();
        await sleep(100 + 100 * Math.random());
        const sentMs = performance.now();
        const sending = db.transaction((tx) => tx.send("mails", "hello", { key: crypto.randomUUID() }));
        const [[startMs]] = await Promise.all([once(starts, "start"), sending]);
        all.push(startMs - sentMs);
      }
      return median(all);
    };
    await addRows(pool, "imports", 2_000 * scale, kind);
    await db.flush({ withinMs: 600_000 });
    await waitMs(async () => {});
    const aloneMs = await waitMs(async () => {});
    const besideMs = await waitMs(async () => {
      const { rowCount } = await pool.query(
        `select from cairn.cairn_outbox offset ${Math.floor((count * scale) / 5)} limit 1`,
      );
      if (rowCount !== 0) return;
      await addRows(pool, queue, count * scale, kind);
      // The hand-overs of other programs' rows begin within a second.
      await sleep(1_000);
    });
    const figure = `${(besideMs / aloneMs).toFixed(2)} × ${aloneMs.toFixed()} ms`;
    return { figure, target: `at most ${MOST_WAIT} ×`, isMet: besideMs <= MOST_WAIT * aloneMs };
  };
  return { name: `${way}: a lone job beside ${burden}`, measure };
}

function distant(kind: Kind, count: number, least: number): Row {
  const measure: Row["measure"] = async (scale, defer) => {
    const { pool, db } = await open(await delayed(await startService(defer), defer), defer);
    const rateOf = async (rows: number): Promise<number> => {
      await addRows(pool, "imports", rows, kind);
      const startMs = performance.now();
      await db.flush({ withinMs: 600_000 });
      return (rows * 1_000) / (performance.now() - startMs);
    };
    await rateOf((count * scale) / 5);
    const rate = await rateOf(count * scale);
    return { figure: `${rate.toFixed()} a second`, target: `at least ${least}`, isMet: rate >= least };
  };
  return { name: `${kind} jobs for a service that is ${DISTANCE_MS} ms away`, measure };
}

async function open(service: string | undefined, defer: Defer) {
  const pool = await startPool(10, defer);
  const { cairn, db } = await openCairn(pool, { ...(service && { service }), log() {}, onError() {} });
  defer(() => cairn.stop({ withinMs: 100 }).catch(() => {}));
  await cairn.queue("imports").declare();
  return { pool, cairn, db };
}

async function startService(defer: Defer): Promise<string> {
  const service = await startOnFile();
  defer(service.stop);
  return service.baseUrl;
}

const addRows = (pool: pg.Pool, queue: string, count: number, kind: Kind): Promise<unknown> =>
  pool.query(
    `insert into cairn.cairn_outbox (queue, body, options)
     select $1, json_build_object('row', n), ${kind === "keyed" ? "json_build_object('key', gen_random_uuid())" : "null"}
     from generate_series(1, $2::int) as n`,
    [queue, Math.ceil(count)],
  );

/** The address of a way to the service on which each request takes longer. */
async function delayed(url: string, defer: Defer): Promise<string> {
  const { hostname, port } = new URL(url);
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ host: hostname, port: Number(port), noDelay: true });
    near.on("data", (data) => setTimeout(() => far.write(data), DISTANCE_MS));
    far.pipe(near);
    for (const one of [near, far]) one.on("error", () => {}).on("close", () => [near.destroy(), far.destroy()]);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  defer(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

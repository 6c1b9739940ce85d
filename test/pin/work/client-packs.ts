/** Packs of the release's client. In each, the COMMIT of one consumer and of one sender fails, so three of five parts have commit records. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import type { PgClient } from "../../../client/src/databases/postgres/adapters/pg.ts";
import type { Message, SendOptions } from "../../../client/src/index.ts";
import type { Transaction, Transactions } from "../../../client/src/postgres.ts";
import { isPart, meetingOf } from "../../client/support/crowd.ts";
import { expectXa } from "../../support/steps/moves.ts";
import type { Network } from "../dying-client.ts";
import { declare, type Stage, until } from "../stage.ts";

/** What each part sends, by the part's name. */
type Parts = Readonly<Record<string, readonly (readonly [queue: string, options?: SendOptions])[]>>;

export interface Pack {
  readonly name: string;
  /** Each part inserts its name there. */
  readonly table: string;
  readonly consumers: Parts;
  readonly senders: Parts;
  readonly keepResults?: boolean;
  readonly isUnpacked?: boolean;
}

const plain = {
  table: "jobs",
  consumers: { consumer: [["jobs-a"]], "consumer fails": [["jobs-a"]], "only accepts": [] },
  senders: { sender: [["jobs-a"], ["jobs-b"]], "sender fails": [["jobs-b"]] },
} as const;

export const packs: readonly Pack[] = [
  { name: "packed", ...plain },
  { name: "unpacked", ...plain, isUnpacked: true },
  {
    name: "mixed",
    table: "reports",
    keepResults: true,
    consumers: {
      grouped: [["jobs-mixed", { group: "g" }]],
      // With a key, it would check its constraints early, and fail before its prepare.
      "consumer fails": [["jobs-mixed"]],
      keyed: [["jobs-mixed", { key: "k", priority: 0 }]],
    },
    senders: {
      tenant: [["jobs-mixed", { tenant: "acme", maxPerTenant: 1, priority: 9 }]],
      "sender fails": [["jobs-mixed", { priority: 9 }]],
    },
  },
];

/** Each has the row `taken`, and a transaction that inserts it again fails at its COMMIT. */
export const PACK_TABLES: readonly string[] = ["jobs", "reports"];

export async function leavePack(stage: Stage, db: Transactions<PgClient>, network: Network, pack: Pack): Promise<void> {
  const { c, code, url, postgres } = stage;
  const { name, table, consumers, senders, keepResults = false } = pack;
  const queue = new code.client.Cairn({ url }).queue<string>(`${name}-in`);
  await declare(c, { [queue.name]: {} });
  await queue.sendAll(Object.keys(consumers).map((key) => ({ body: `${name} ${key}`, ...(keepResults && { key }) })));
  const partsOf = async () => (await c.recover()).map(({ xid }) => xid).filter(isPart);
  const before = await partsOf();

  network.cut();
  // On a busy machine, a part would miss the usual wait of 10 ms.
  const patience = mock.getter(code.RunningTransactions.prototype, "nextPartMs", () => 10_000);
  const meet = meetingOf(5);
  const runPart = async (part: string, tx: Transaction<PgClient>): Promise<string> => {
    const item = `${name} ${part}`;
    await tx.query(`insert into ${table} values ($1)`, [part.endsWith("fails") ? "taken" : item]);
    for (const [to, options] of consumers[part] ?? senders[part] ?? []) await tx.send(to, item, options);
    await meet();
    return item;
  };
  const handle = ({ body }: Message<string>, tx: Transaction<PgClient>) => runPart(body.slice(name.length + 1), tx);
  const consumer = db.consume(queue, handle, { concurrency: 3, keepResults, onError() {} });
  await Promise.allSettled(Object.keys(senders).map((part) => db.transaction((tx) => runPart(part, tx))));
  const own = `select from ${table} where item like '${name} %'`;
  await until("three parts have committed", async () => (await postgres.query(own)).rowCount === 3);
  await consumer.stop({ withinMs: 0 });
  patience.mock.restore();

  const parts = (await partsOf()).filter((xid) => !before.includes(xid));
  const stems = new Set(parts.map((xid) => xid.slice(0, -3)));
  assert(parts.length === 5 && stems.size === 1, `the transactions of ${name} did not share one pack`);
  if (!pack.isUnpacked) return;
  // Only this rollback has arrived.
  const { rows } = await postgres.query("select gtrid from cairn_transactions");
  const failed = parts.find((xid) => !rows.some(({ gtrid }) => xid.includes(gtrid)));
  expectXa(await c.rollback(String(failed), { delaySeconds: 600 }), "XA_OK");
}

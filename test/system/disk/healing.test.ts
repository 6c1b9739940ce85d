// tags: nightly
/** Runs the recipe of `docs/operations/backups.md` through a backup and a restore. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { blocks, page, section } from "../../../scripts/docs/markdown.ts";
import { startProxy } from "../../support/http/proxy.ts";
import { usePostgres } from "../../support/postgres.ts";
import { runCairn } from "../cli/cairn.ts";
import { newFolder, serviceOn } from "./rig.ts";

const postgres = usePostgres();
const recipe = section(page("docs/operations/backups.md"), "Resend lost jobs and skip repeated ones");
const [tables = "", code = ""] = blocks(recipe).map(({ lines }) => lines.join("\n"));

it("each order has one receipt after a restore that has lost messages and brought others back", async () => {
  const { pool } = postgres;
  const folder = newFolder();
  const [data, restored, backup] = ["data", "restored", "backup"].map((name) => join(folder, name)) as [
    string,
    string,
    string,
  ];
  const { send, once, sendAgain } = await import(`data:text/javascript,${encodeURIComponent(code)}`);
  await pool.query(`${tables} create table receipts (n int)`);
  const first = await serviceOn(data);
  const proxy = await startProxy(first.baseUrl);
  const cairn = new Cairn({ url: proxy.url });
  const queues = [cairn.queue("payments"), cairn.queue("receipts")];
  for (const queue of queues) await queue.create();
  await using db = await withPostgres(cairn, pool, { schema: "cairn", recoverEverySeconds: 0, outbox: true });
  const order = (n: number) => db.transaction((tx) => send(tx, "payments", n)).then(() => db.flush());
  const receipts = async () => (await pool.query("select n from receipts order by n")).rows.map(({ n }) => n);
  const isEmpty = async () => {
    const [payments, mails] = [await queues[0]?.stats(), await db.flush().then(() => queues[1]?.stats())];
    return [payments, mails].every((stats) => stats?.enqueued === stats?.settled);
  };
  type Handler = Parameters<typeof db.consume>[1];
  const pay: Handler = ({ body }, tx) => send(tx, "receipts", body);
  const mail: Handler = ({ body }, tx) => tx.query("insert into receipts values ($1)", [body]);
  const work = async (handlers: Record<string, Handler>, until: () => Promise<boolean>) => {
    const consumers = Object.entries(handlers).map(([name, one]) => db.consume(name, once(one), { waitSeconds: 1 }));
    await expect.poll(until).toBe(true);
    await Promise.all(consumers.map((consumer) => consumer.stop()));
  };

  await order(1);
  expect(await runCairn(["backup", backup, "--data", data])).toMatchObject({ code: 0 });
  await order(2);
  await work({ payments: pay, receipts: mail }, isEmpty);
  await order(3);
  await work({ payments: pay }, async () => (await queues[1]?.stats())?.available === 1);
  await order(4);
  await first.kill9();
  expect(await runCairn(["restore", backup, "--data", restored])).toMatchObject({ code: 0 });
  proxy.target = (await serviceOn(restored)).baseUrl;
  // Order 1 is back. The receipt of 3 and the order 4 are lost.
  expect([await receipts(), (await queues[0]?.stats())?.available]).toEqual([[1, 2], 1]);

  await sendAgain(cairn, pool);
  await work({ payments: pay, receipts: mail }, isEmpty);
  expect(await receipts()).toEqual([1, 2, 3, 4]);
});

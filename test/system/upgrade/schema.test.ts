// tags: slow
/** The last release that put the client's tables into `public` has left waiting rows and transactions in doubt there. */
import { expect, it } from "vitest";
import { messageOf } from "../../../client/src/errors.ts";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { openCairn } from "../../../local/open.ts";
import { usePostgres } from "../../support/postgres.ts";
import { bodiesOf } from "../../support/steps/moves.ts";
import { callCairn } from "../cli/cairn.ts";
import { startRelaying } from "../cli/relaying-service.ts";
import { fixture, waitingRowsOf } from "./releases.ts";
import { serveCopy } from "./serve-copy.ts";

const RELEASE = "7e63cfae";

const postgres = usePostgres();

const load = () =>
  postgres.pool.query(
    `drop schema if exists public, cairn cascade; create schema public; ${fixture(RELEASE, "postgres.sql")}`,
  );

const statementsIn = (advice: string): string => String(/begin; .* commit;/.exec(advice)?.[0]);

const schemas = async () =>
  (await postgres.pool.query("select nspname from pg_namespace where nspname like 'cairn%'")).rows;

it.each(["named", "moved"])("its database goes on if the tables are %s", async (way) => {
  const { c, url, wait } = await serveCopy(RELEASE);
  await load();
  wait(60);
  const [{ id }] = (await postgres.pool.query("select id from cairn_databases")).rows;
  const inDoubt = async () => (await c.recover()).filter(({ xid }) => xid.includes(id));
  const open = (options = {}) =>
    withPostgres(new Cairn({ url }), postgres.pool, { outbox: true, recoverEverySeconds: 0, onError() {}, ...options });
  const advice = await open().then(() => "it has started", messageOf);
  expect(advice).toContain('pass { schema: "public" }');
  expect(await inDoubt()).toHaveLength(17);

  if (way === "moved") await postgres.pool.query(statementsIn(advice));
  await using db = await open(way === "named" && { schema: "public" });
  expect(await db.outbox()).toMatchObject({ waiting: waitingRowsOf(RELEASE), setAside: 1 });
  await db.recover();
  await db.transaction((tx) => tx.send("mail", "new", { group: "g" }));
  await expect.poll(() => db.outbox()).toMatchObject({ waiting: 0, setAside: 1 });

  await expect.poll(inDoubt).toEqual([]);
  expect(await bodiesOf(c, "payments")).toEqual(['{"item":"finished"}', '{"item":"committed"}']);
  expect(await bodiesOf(c, "mail")).toEqual(['"handed over"', '"in doubt"', '"waiting"', "AP8=", '"new"']);
  expect(await db.databaseId()).toBe(id);
});

it("`openCairn` refuses it before it creates a store, but goes on with tables that it has had in `cairn`", async () => {
  await load();
  await expect(openCairn(postgres.pool, { allowFsyncOff: true })).rejects.toThrow('pass { schema: "public" }');
  const { url } = await serveCopy(RELEASE);
  await expect(openCairn(postgres.pool, { service: url })).rejects.toThrow('pass { schema: "public" }');
  expect(await schemas()).toEqual([]);

  for (const options of [{ schema: "cairn" }, {}])
    await (await openCairn(postgres.pool, { service: url, ...options })).cairn.stop();
  expect(await schemas()).toEqual([{ nspname: "cairn" }]);
});

it("each relay offers both ways in its own words, and the one in a service goes on after the move", async () => {
  await load();
  await postgres.pool.query(`truncate cairn_outbox, cairn_outbox_lock, cairn_transactions;
    insert into cairn_outbox (queue, body) values ('orders', '1')`);
  const service = await startRelaying([postgres.url]);
  await service.said("To keep them there, add public= in front of the URL. To move them");
  const env = { DATABASE_URL: postgres.url, CAIRN_URL: service.baseUrl };
  const { code, err } = await callCairn(["relay", "status"], env);
  expect([code, err]).toEqual([1, expect.stringContaining("To keep them there, add --schema public. To move them")]);
  expect((await callCairn(["relay", "status", "--schema", "public"], env)).out).toContain("Waiting: 1");
  expect(statementsIn(service.output())).toBe(statementsIn(err));

  await postgres.pool.query(statementsIn(err));
  await service.arrived("1");
});

/** Each adapter with a database, a queue, and a network whose answers can be late. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import type { TransactionSql } from "postgres";
import { fromPglite } from "../../../client/src/databases/postgres/adapters/pglite.ts";
import type { Transactions } from "../../../client/src/postgres.ts";
import { prismaOnPool } from "../support/orms.ts";
import type { Shop } from "../support/shop.ts";
import { onTestFinished } from "../support/side-by-side.ts";
import { adapters } from "../support/sql/adapters.ts";
import { byDialect, driver, isPostgres } from "../support/sql/database.ts";
import { insert } from "../support/sql/statements.ts";
import { type Means, PAUSE_MS } from "./run.ts";

export interface Stage extends Means {
  readonly db: Transactions<unknown>;
  items(): Promise<unknown[]>;
}

type Open = (shop: Shop, hasOutbox: boolean) => Promise<Stage>;

/** Answers that are held back arrive together, in one read. */
async function startWire(to: number) {
  let pause: Promise<void> | undefined;
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port: to, host: "127.0.0.1", noDelay: true });
    const late: Buffer[] = [];
    near.on("error", () => far.destroy()).pipe(far);
    far.on("error", () => {}).on("close", () => near.end());
    far.on("data", (chunk: Buffer) => {
      if (pause === undefined && late.length === 0) near.write(chunk);
      else if (late.push(chunk) === 1) void pause?.then(() => near.write(Buffer.concat(late.splice(0))));
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const delayAnswers = () => {
    pause ??= sleep(PAUSE_MS).then(() => {
      pause = undefined;
    });
  };
  return { port: (server.address() as AddressInfo).port, delayAnswers };
}

/** To the driver, a statement that waits for the reader's end is the same as an open cursor, and each adapter can run one. */
const behindLock =
  ({ admin, name }: Shop): Means["withCursor"] =>
  async (tx, _, read) => {
    const [take, giveBack] = byDialect({
      postgres: ["lock", "unlock"].map((verb) => `select pg_advisory_${verb}(hashtext('${name}'))::text`),
      mysql: [`select get_lock('${name}', 600)`, `select release_lock('${name}')`],
    }) as [string, string];
    const holder = await admin[driver.connect]();
    await holder.query(take);
    const waiting = tx.query(take);
    waiting.catch(() => {});
    await read().finally(() => holder.query(giveBack).finally(() => holder.release()));
    await waiting;
    await tx.query(giveBack);
  };

const cursorOfPostgresJs: Means["withCursor"] = async (_, client, read) => {
  for await (const [row] of (client as TransactionSql)`select generate_series(1, 2) as n`.cursor()) {
    if (row?.n === 1) await read();
  }
};

const onServer =
  (title: string, newOrm: (typeof adapters)[string], settings: object = {}): Open =>
  async (shop, hasOutbox) => {
    await shop.admin.query(
      byDialect({
        postgres: "alter table orders alter item set not null",
        mysql: `alter table orders modify item varchar(255) not null;
                create procedure harmless() do 1; create procedure commits() begin start transaction; commit; end`,
      }),
    );
    const { port, delayAnswers } = await startWire(shop.settings.port);
    const changed = { ...shop.settings, ...settings, port };
    const orm = await newOrm({ ...shop, settings: changed, newPool: () => shop.newPool(changed) });
    return {
      ...{ cairn: shop.cairn, queue: shop.name, items: shop.items, hasOutbox, delayAnswers, add: orm.add },
      db: await shop.open<unknown>({ outbox: hasOutbox }, orm.pool ?? orm.database),
      // On MySQL, a savepoint replaces an earlier one of its name.
      nested: isPostgres ? orm.nested : undefined,
      withCursor: title === "Prisma" ? undefined : title === "postgres.js" ? cursorOfPostgresJs : behindLock(shop),
      reordersStatements: title === "Prisma",
    };
  };

/** It runs in this process, so its answers are never late, and it has no cursor that blocks. */
const onPglite: Open = async (shop, hasOutbox) => {
  const { PGlite } = await import("@electric-sql/pglite");
  const pglite = await PGlite.create();
  onTestFinished(() => pglite.close());
  await pglite.exec("create table orders (id serial primary key, item text not null)");
  return {
    ...{ cairn: shop.cairn, queue: shop.name, hasOutbox, nested: undefined, delayAnswers() {} },
    db: await shop.open<unknown>({ outbox: hasOutbox }, fromPglite(pglite) as never),
    items: async () => (await pglite.query<{ item: string }>("select item from orders")).rows.map(({ item }) => item),
    add: (client, item) => Object(client).query(insert, [item]),
    withCursor: undefined,
  };
};

export const stages: Record<string, Open> = {
  ...Object.fromEntries(Object.entries(adapters).map(([title, newOrm]) => [title, onServer(title, newOrm)])),
  ...(adapters.pg && {
    "pg with a pipeline": onServer("pg", adapters.pg, { pipeline: true }),
    "Prisma with its pool": onServer("Prisma", prismaOnPool),
    PGlite: onPglite,
  }),
};

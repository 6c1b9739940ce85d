// tags: nightly
import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { crashPostgres, usePostgres } from "../../support/postgres.ts";
import { readme } from "../../support/readme.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { useService } from "../../support/service.ts";

const service = useService({ PORT: String(await freePort()) });
const postgres = usePostgres();

const start = (code: string) => {
  const child = spawn(process.execPath, ["--conditions=cairn-source", "--input-type=module", "--eval", code], {
    env: { ...process.env, ...postgres.env, CAIRN_URL: service.baseUrl },
    stdio: "ignore",
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  return child;
};

it("the README's first program runs through a restart of PostgreSQL and one of Cairn", async () => {
  await once(start(readme.setup), "close");
  const program = start(readme.shop);
  const paid = async () =>
    (await postgres.pool.query("select id from orders where state = 'paid' order by id")).rows.map(({ id }) => id);
  await expect.poll(paid).toEqual([1]);
  const cairn = new Cairn({ url: service.baseUrl });
  await using db = await withPostgres(cairn, postgres.pool, { schema: "cairn", recoverEverySeconds: 2, onError() {} });
  for (const restart of [() => crashPostgres(postgres.pool), service.restart]) {
    const before = (await paid()).length;
    await db.transaction(async (tx) => {
      const { rows } = await tx.query(
        "insert into orders (item) select 'tea' from generate_series(1, 100) returning id",
      );
      await Promise.all(rows.map(({ id }) => tx.send("payments", { order: id })));
    });
    await expect.poll(async () => (await paid()).length).toBeGreaterThan(before);
    await restart();
  }

  const receipts = async () => {
    const { messages } = await cairn.connection.call<{ messages: { body: string }[] }>(
      "GET",
      "/queues/receipts/messages?limit=500",
    );
    return messages.map(({ body }) => JSON.parse(body).order).toSorted((a, b) => a - b);
  };
  await expect.poll(receipts, { timeout: 120_000, interval: 500 }).toHaveLength(201);
  expect([await receipts(), program.exitCode]).toEqual([await paid(), null]);
});

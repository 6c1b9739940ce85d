// tags: slow needs-pgbouncer
/** Whether `direct` leads to the application's own database. */
import { expect, it, onTestFinished } from "vitest";
import { startPgbouncer, startPostgres, urlOf } from "../../support/servers/postgres.ts";
import { sqlAt } from "../postgres/rig.ts";
import { open } from "./opening.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

it("recognizes its database through a pooler and with other settings, and refuses another", async () => {
  const [shop, preview] = await Promise.all([newApp(), newApp()]);
  const pooler = await startPgbouncer(shop.server);
  onTestFinished(pooler.stop);
  const { port } = pooler.connection;
  const direct = shop.newPool({ options: "-c timezone=Asia/Tokyo -c datestyle=German -c extra_float_digits=-5" });
  await open(shop.newPool({ port }), { direct });

  await expect(open(preview.newPool({ port }), { direct })).rejects.toThrow(
    `direct leads to the database ${shop.server.connection.database}`,
  );
});

it("refuses a copy, which has the same rows", async () => {
  const shop = await newApp();
  await (await open(shop.pool)).cairn.stop();
  await shop.pool.end();
  await sqlAt(shop.url, `create database copied template ${shop.server.connection.database}`);
  const opening = open(shop.newPool({ database: "copied" }), { direct: shop.newPool() });

  await expect(opening).rejects.toThrow("your transactions run in another database");
});

it("refuses a database of the same name on another server, as a branch is", async () => {
  const [shop, branch] = await Promise.all([newApp(), startPostgres()]);
  onTestFinished(branch.stop);
  await sqlAt(urlOf(branch), `create database ${shop.server.connection.database}`);
  const opening = open(shop.newPool({ port: branch.connection.port }), { direct: shop.pool });

  await expect(opening).rejects.toThrow("your transactions run in another database");
});

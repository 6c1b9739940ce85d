// tags: slow needs-pgbouncer
/** Whether `direct` leads to the application's own database. */
import { expect, it, onTestFinished } from "vitest";
import { watchWarnings } from "../../client/support/warnings.ts";
import { startPgbouncer, startPostgres, urlOf } from "../../support/servers/postgres.ts";
import { sqlAt } from "../postgres/rig.ts";
import { open } from "./opening.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

it("recognizes its database through a pooler and with other settings, and warns of another", async () => {
  const [shop, preview] = await Promise.all([newApp(), newApp()]);
  const pooler = await startPgbouncer(shop.server);
  onTestFinished(pooler.stop);
  const { port } = pooler.connection;
  const direct = shop.newPool({ options: "-c timezone=Asia/Tokyo -c datestyle=German -c extra_float_digits=-5" });
  const warnings = watchWarnings();
  await open(shop.newPool({ port }), { direct });
  expect(warnings.codes()).toEqual([]);

  await open(preview.newPool({ port }), { direct });
  expect(warnings.codes()).toEqual(["CAIRN_OTHER_DATABASE"]);
  expect(warnings.text()).toContain(`direct leads to the database ${shop.server.connection.database}`);
});

it("warns in a copy, which has the same rows", async () => {
  const shop = await newApp();
  await (await open(shop.pool)).cairn.stop();
  await shop.pool.end();
  await sqlAt(shop.url, `create database copied template ${shop.server.connection.database}`);
  const warnings = watchWarnings();
  await open(shop.newPool({ database: "copied" }), { direct: shop.newPool() });

  expect(warnings.codes()).toEqual(["CAIRN_OTHER_DATABASE"]);
});

it("warns in a database of the same name on another server, as a branch is", async () => {
  const [shop, branch] = await Promise.all([newApp(), startPostgres()]);
  onTestFinished(branch.stop);
  await sqlAt(urlOf(branch), `create database ${shop.server.connection.database}`);
  const warnings = watchWarnings();
  await open(shop.newPool({ port: branch.connection.port }), { direct: shop.pool });

  expect(warnings.codes()).toEqual(["CAIRN_OTHER_DATABASE"]);
});

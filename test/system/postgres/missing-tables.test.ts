// tags: slow
/** A tool for migrations may drop the store's schema, or only its tables. */
import { expect, test } from "vitest";
import { newQueue } from "../../support/steps/moves.ts";
import { useDatabase } from "./rig.ts";

const database = await useDatabase();

const ADVICE = /tables are missing.*DROP SCHEMA IF EXISTS "\w+_service" CASCADE.*schemaFilter/;

test.each([
  ["schema", "DROP SCHEMA schema_service CASCADE"],
  ["tables", "DROP TABLE tables_service.store, tables_service.records, tables_service.commands"],
])("a running service says that it has lost its %s", async (table, drop) => {
  const { client, log } = await database.start(table);
  const queue = await newQueue(client, ["tea"]);
  // It can deadlock with the service's own statements.
  await expect.poll(() => database.sql(drop)).toEqual([]);
  const refusal = { status: 503, problem: { detail: expect.stringContaining("tables are missing") } };
  await expect.poll(() => client.enqueue(queue, [{ body: "cake" }])).toMatchObject(refusal);
  expect(await client.health()).toMatchObject(refusal);
  expect(log).toContainEqual(expect.stringMatching(ADVICE));
});

test.each([
  ["all", "store, all_service.records, all_service.commands"],
  ["records", "records"],
  ["store", "store"],
])("a start without the tables (%s) is refused, and its advice leads to an empty store", async (table, dropped) => {
  await (await database.start(table)).stop();
  await database.sql(`DROP TABLE ${table}_service.${dropped}`);
  const refusal = String(await database.start(table).catch(String));
  expect(refusal).toMatch(ADVICE);
  expect(refusal).not.toContain("Check the URL");
  await database.sql(String(/DROP SCHEMA.* CASCADE/.exec(refusal)));
  expect(await (await database.start(table)).client.health()).toMatchObject({ status: 200 });
});

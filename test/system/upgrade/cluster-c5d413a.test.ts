// tags: slow
/** Like `table-c5d413a.test.ts`, for the tables of a primary and its replica. */
import { readFile } from "node:fs/promises";
import { beforeAll, expect, it } from "vitest";
import { promote } from "../../../shared/broker/cluster/promote.ts";
import { DynamoStore } from "../../../shared/store/dynamodb.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { bodiesOf, browseAll, countsOf, expectOk, expectXa, stateOf, take } from "../../support/steps/moves.ts";
import { type StoredItem, serveOldTable } from "../../support/tables/old-table.ts";

const service = useInProcessService("dynamodb");

let old: {
  readonly writtenAt: string;
  readonly primary: readonly StoredItem[];
  readonly replica: readonly StoredItem[];
};

beforeAll(async () => {
  old = JSON.parse(await readFile(new URL("../../support/fixtures/cluster-c5d413a.json", import.meta.url), "utf8"));
});

const xidOf = (verb: string): string => `1.${Buffer.from(verb).toString("hex")}.`;

const expectServed = async ({ client: c }: InProcess): Promise<void> => {
  expect(await stateOf(c, xidOf("commit"))).toBe("committed");
  expect(await stateOf(c, xidOf("rollback"))).toBe("rolled-back");
  expect((await c.recover()).map(({ xid }) => xid)).toEqual([xidOf("prepare")]);
  expect(await countsOf(c, "before")).toEqual({ available: 0, leased: 1, held: 0 });
  expect(await browseAll(c, "letters")).toMatchObject([{ body: "rejected", deadLetter: { queue: "before" } }]);
  expect(await bodiesOf(c, "again")).toEqual(["of the second life", "by commit"]);
  expectXa(await c.commit(xidOf("prepare")), "XA_OK");
  expect(await bodiesOf(c, "again")).toEqual(["of the second life", "by commit", "by prepare"]);
  expect((await take(c, "work", 3)).map(({ body }) => body)).toEqual(["third"]);
  expect((await c.enqueue("again", [{ body: "x", deduplicationId: "d" }])).body.messages).toMatchObject([
    { duplicate: true },
  ]);
  expectOk(await c.deleteQueue("work"), 204);
  expectOk(await c.declare("work"), 201);
};

it("the primary of a cluster that commit c5d413a wrote can be used", async () => {
  const process = await serveOldTable(service, { ...old, items: old.primary });
  expect(expectOk(await process.client.storeStatus())).toMatchObject({ role: "primary", state: "clean" });
  await expectServed(process);
});

it("a replica that commit c5d413a wrote can be promoted", async () => {
  const process = await serveOldTable(service, { ...old, items: old.replica });
  expect(expectOk(await process.client.storeStatus())).toMatchObject({ role: "replica", state: "clean" });
  const table = service.tableName;
  await promote({ store: new DynamoStore(service.table, table), now: () => service.now() }, { table });
  await expectServed(process);
});

// tags: slow
import { randomUUID } from "node:crypto";
import { expect, it } from "vitest";
import { type DynamoTransaction, withDynamo } from "../../../../client/src/dynamodb.ts";
import { Cairn } from "../../../../client/src/index.ts";
import { useService } from "../../../support/service.ts";
import { useDynamo } from "../../support/dynamo.ts";
import type { Orm } from "./run.ts";
import { wrongPrograms } from "./trial.ts";

const service = useService();
const dynamo = useDynamo();

/** A condition stands for a statement. One that doesn't hold fails the commit. */
const orm: Orm<DynamoTransaction> = {
  add: async (tx, item) => tx.put({ Item: { id: randomUUID(), item } }),
  async run(tx, text) {
    tx.check({
      Key: { id: randomUUID() },
      ConditionExpression: `attribute_${text === "select 1" ? "not_" : ""}exists(id)`,
    });
  },
};

it("a careless program commits all its items and jobs, or none", async () => {
  const name = randomUUID();
  const cairn = new Cairn({ url: service.baseUrl });
  await Promise.all([cairn.queue(name).declare(), dynamo.createTable(name)]);
  const db = await withDynamo(cairn, dynamo.client(), { table: name });
  const items = async () => (await dynamo.scan(name)).map(({ item }) => item);

  expect(await wrongPrograms({ title: "DynamoDB", cairn, name, orm, dbs: [db], ends: [], items, seeds: 3 })).toEqual(
    [],
  );
});

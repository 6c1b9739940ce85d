// tags: slow on-mariadb needs-time
import { describe, it } from "vitest";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { isFull } from "../../support/suite/size.ts";
import { useDynamo } from "../support/dynamo.ts";
import { backlogOf, faults, longJobsOf, packsOf, roundsOf, type Store, sqlOf, useKills } from "../support/kills.ts";
import type { Shop } from "../support/shop.ts";
import { databaseName } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";

const expectAgreement = await useKills();
const dynamo = useDynamo();

async function dynamoOf({ cairn, quick: { onError } }: Shop): Promise<Store> {
  await dynamo.createTable("items");
  const options = { table: "items", recoverEverySeconds: 0, onError };
  return {
    on: "dynamodb",
    // prepare, the writes with the record, the commit at the service, and the record's TTL.
    steps: { send: 4, consume: 4, backlog: 4, long: 4 },
    env: dynamo.env,
    recover: async () => (await withDynamo(cairn, dynamo.client(), options)).recover(),
    items: async () => (await dynamo.scan("items")).map(({ id }) => id),
  };
}

describe("row and message agree if the process, service or database fails at any step", { timeout: 1_200_000 }, () => {
  it(`on ${databaseName}`, () => expectAgreement(sqlOf, faults));

  it("in a consumer with a backlog", () => expectAgreement(backlogOf, faults));

  it("in a long job", () => expectAgreement(longJobsOf, faults));

  postgresOnly.it("in a long job with the outbox", () => expectAgreement((shop) => longJobsOf(shop, true), faults));

  postgresOnly.it("in a pack", () => expectAgreement(packsOf, faults));

  postgresOnly.it("in a round", () =>
    expectAgreement(roundsOf, isFull ? faults : ["killed after", "connection killed"]),
  );

  if (isFull)
    postgresOnly.it("in a round whose jobs give their parts up", () =>
      expectAgreement((shop) => roundsOf(shop, false), faults),
    );

  postgresOnly.it("on dynamodb", () => expectAgreement(dynamoOf, faults));
});

/** A consumer whose process ends at the message "crash". It is also the module of a pushed function. */
import { Cairn } from "../../../client/src/index.ts";
import { run, type Work } from "./kinds.ts";
import { driver } from "./sql/database.ts";

const { KIND = "", NAME = "", SQL_SETTINGS = "" } = process.env;
const [store, method = ""] = KIND.split(": ");
const cairn = new Cairn();
const options = { recoverEverySeconds: 0 };
const open = {
  SQL() {
    const settings = JSON.parse(SQL_SETTINGS);
    // On PostgreSQL, a shop's connections have the name of its schema.
    return driver.open<unknown>(cairn, driver.newPool(settings), { ...options, schema: settings.application_name });
  },
  async DynamoDB() {
    const { DynamoDBClient } = await import("@aws-sdk/client-dynamodb");
    const { withDynamo } = await import("../../../client/src/dynamodb.ts");
    return withDynamo(cairn, new DynamoDBClient(), { ...options, table: NAME });
  },
}[store as string];

const work: Work = ({ body, deliveryCount }, { write }) => {
  if (body === "crash") process.exit(1);
  // So the crash takes all of them along.
  return deliveryCount === 1 && method !== "deliveries" ? new Promise(() => {}) : write();
};

export const { handler } = run(method, cairn.queue("work"), await open?.(), work, {
  ...(method !== "deliveries" && { concurrency: /batch/i.test(method) ? 1 : 4 }),
  leaseSeconds: 600,
});

// tags: slow
/** The gate's sample of `cairn relay`. `cairn-relay.test.ts` has the rest. */
import { expect, it } from "vitest";
import { useHttpApi } from "../../support/http-api.ts";
import { bodiesOf, newQueue } from "../../support/steps/moves.ts";
import { LONG, startRelay, untilSaid, useDatabase } from "./relay.ts";

const service = await useHttpApi();
const newDatabase = useDatabase("postgres");

it("a running relay outlasts a migration that hides its table", async () => {
  const [database, queue] = [await newDatabase(), await newQueue(service.client)];
  const relay = startRelay({ DATABASE_URL: database.url, CAIRN_URL: service.baseUrl });
  const expectHandedOver = async (body: string) => {
    await database.query(`insert into cairn_outbox (queue, body) values ('${queue}', '${body}')`);
    await expect.poll(() => bodiesOf(service.client, queue), LONG).toContain(body);
  };
  await untilSaid(relay, "Cairn relays from");
  await expectHandedOver("before");

  await database.query("alter table cairn_outbox rename to hidden");
  await untilSaid(relay, "does not exist");
  expect(relay.output()).toContain("Trying again");
  await database.query("alter table hidden rename to cairn_outbox");

  await expectHandedOver("after");
  // A hand-over may succeed before the relay's next probe does.
  await untilSaid(relay, "can use");
  expect(await relay.kill("SIGTERM")).toBe(0);
  const log = relay.output().replace(/^Cairn relays from .*\n/, "");
  expect(log).toMatch(
    /^\d{4}-\S+Z error cannot use postgres:.* Trying again\n\d{4}-\S+Z info can use postgres:\S+ now\n$/,
  );
});

// tags: slow on-mariadb nightly-on-embedded
/** The jobs that a process with a database finishes without a transaction, in the redo log. `system/reconcile/search.ts` restores them. */
import { expect, it } from "vitest";
import { Reject } from "../../../../client/src/index.ts";
import { numbered } from "../../../support/names.ts";
import { isEmbedded } from "../../support/embedded.ts";
import { useShops } from "../../support/shop.ts";
import { driver } from "../../support/sql/database.ts";

const newShop = useShops();

async function start(bodies: readonly string[]) {
  const shop = await newShop();
  const errors: unknown[] = [];
  const db = await shop.open({ onError: (error) => void errors.push(error) });
  await shop.queue.sendAll(bodies.map((body) => ({ body })));
  const seen: string[] = [];
  const finished: string[] = [];
  const consume = () =>
    shop.queue.consume(
      ({ body, identity }) => {
        seen.push(String(body));
        if (body === "wrong") throw new Reject("no such address");
        finished.push(String(identity));
      },
      { waitSeconds: 1, onError() {} },
    );
  const records = async (): Promise<string[][]> => {
    const text = "select jobs from cairn_transactions where outcome = 'finished' order by decided_at";
    return (await driver.rows(shop.admin, text)).map((row) => String((row as string[])[0]).split(" "));
  };
  return { shop, db, errors, seen, finished, consume, records };
}

it("a backlog shares its records, which are whole when the consumer has stopped", async () => {
  const { seen, finished, consume, records } = await start(["wrong", ...numbered(30)]);
  const consumer = consume();
  await expect.poll(() => seen).toHaveLength(31);
  await consumer.stop();
  // One backup has both the rows and an embedded store.
  expect((await records()).flat()).toEqual(isEmbedded ? [] : finished);
  expect((await records()).length).toBeLessThan(30);
});

it.skipIf(isEmbedded)("jobs go on while their record fails, and it follows later", async () => {
  const { shop, errors, seen, finished, consume, records } = await start(["a"]);
  await shop.admin.query("alter table cairn_transactions add constraint refusal check (outcome <> 'finished')");
  const consumer = consume();
  await expect.poll(() => String(errors)).toContain("cannot add finished jobs to the redo log");
  await shop.queue.send("b");
  await expect.poll(() => seen).toEqual(["a", "b"]);
  await shop.admin.query("alter table cairn_transactions drop constraint refusal");
  await expect.poll(async () => (await records()).flat()).toEqual(finished);
  await consumer.stop();
  expect(errors).toHaveLength(1);
});

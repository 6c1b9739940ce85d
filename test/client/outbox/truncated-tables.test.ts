// tags: nightly-on-mariadb
/** An application's tests truncate all tables, including those of an embedded store, while its clients keep running. */
import { expect, it, vi } from "vitest";
import { useInlineService } from "../support/inline-service.ts";
import { useShops } from "../support/shop.ts";

const newShop = useShops(useInlineService());
const emptyService = useInlineService();
const { fetch: plainFetch } = globalThis;

it("after a truncation of all tables, the outbox belongs to the new store, for each running client", async () => {
  const shop = await newShop();
  const clients = [await shop.open({ outbox: true }), await shop.open({ outbox: true })];
  const sendWithEach = async (body: number) => {
    for (const db of clients) {
      // A send of the client would also begin a hand-over in the background.
      await shop.admin.query(`insert into cairn_outbox (queue, body) values ('${shop.name}', '${body}')`);
      await db.flush({ withinMs: 60_000 });
    }
  };
  await sendWithEach(1);

  for (const table of ["outbox", "outbox_lock", "transactions", "databases"]) {
    await shop.admin.query(`truncate cairn_${table}`);
  }
  vi.spyOn(globalThis, "fetch").mockImplementation((url, request) =>
    plainFetch(String(url).replace(shop.url, emptyService.baseUrl), request),
  );
  await shop.queue.declare();
  await sendWithEach(2);
  for (const db of clients) await db.recover();
  await sendWithEach(3);

  expect(await shop.bodies()).toEqual([2, 2, 3, 3]);
  expect(shop.errors).toEqual(clients.map(() => expect.stringContaining("the service's store has changed")));
});

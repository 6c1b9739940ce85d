// tags: nightly
/** Three instances with `embedCairn` share one PostgreSQL. A service dies with its application, and its store restarts with the rows. */
import { describe, expect, it } from "vitest";
import {
  backlogOf,
  faults,
  killsOn,
  longJobsOf,
  packsOf,
  roundsOf,
  type Store,
  sqlOf,
} from "../../client/support/kills.ts";
import { type Shop, useShops } from "../../client/support/shop.ts";
import { useSqlServer } from "../../client/support/sql/server.ts";
import { wait } from "../../support/poll.ts";
import { crashPostgres } from "../../support/postgres.ts";
import { countsOf } from "../../support/steps/moves.ts";
import { isFull, isLong, sampleOf } from "../../support/suite/size.ts";
import { openApplication, patiently, type Trap } from "./instances.ts";

const server = useSqlServer();
/** The mount of an instance. */
const mount = { baseUrl: "" };
const expectAgreement = killsOn(useShops(mount, server), () => crashPostgres(server.pool));

const stores: Record<string, (shop: Shop) => Store> = {
  // Beside the store, a send is only a COMMIT. The traps below strike its hand-over.
  "an accept": (shop) => ({ ...sqlOf(shop), steps: { consume: 9 } }),
  "a consumer with a backlog": backlogOf,
  "a long job": longJobsOf,
  "a long job with the outbox": (shop) => longJobsOf(shop, true),
  "a pack": packsOf,
  "a round": roundsOf,
};

/** A refused call and a lost answer concern only the client, so the coordinator's matrix has them. */
const ownFaults = faults.filter((fault) => isLong || fault.includes("killed"));

describe("while two instances work, rows and jobs agree if the third fails at any step", () => {
  it.each(sampleOf(Object.entries(stores), 6))("of %s", async (_, storeOf) => {
    const application = await openApplication(server.pool);
    const others = await Promise.all([application.start(), application.start()]);
    mount.baseUrl = others[0].url;
    const embedded = (shop: Shop): Store => ({
      ...storeOf(shop),
      env: { EMBEDS: "1" },
      isRestarted: true,
      recover: (scenarios) => settled().then(() => storeOf(shop).recover(scenarios)),
    });
    // Afterwards, only the victim's branches can be in doubt.
    let settling: Promise<unknown> | undefined;
    const settled = () => {
      settling ??= application.goesOn(...others).then(() => application.expectAgreement(...others));
      return settling;
    };
    await expectAgreement(embedded, isFull ? ownFaults : ["killed before", "killed after"]);
  });
});

/** The steps above end where a call of the service begins. These also lie within such calls. */
const traps: readonly Trap[] = [
  // The store's transaction stays open, with its locks.
  { isOfStore: true, statement: "^BEGIN(?!.*COMMIT$).*lock_records" },
  { isOfStore: true, statement: "write_records" },
  { isOfStore: true, statement: "pg_notify" },
  { isOfStore: false, statement: "commit$" },
  // The hand-over, which stores the jobs and deletes their rows.
  { isOfStore: true, statement: "write_beside" },
  { isOfStore: false, statement: "insert into effects" },
].flatMap((trap) => (["after", "before"] as const).map((when) => ({ ...trap, when })));

it("each job has its effect once, while three instances are killed and frozen in turn, and PostgreSQL restarts", async () => {
  const application = await openApplication(server.pool);
  // Their first start also races for the creation of the store.
  let [first, second, third] = await Promise.all([application.start(), application.start(), application.start()]);
  await application.goesOn(first, second, third);

  for (const trap of sampleOf(traps, 6)) {
    await first.strike(trap, "SIGKILL");
    expect(await first.ended).toBe("SIGKILL");
    [first, second, third] = [second, third, await application.start()];
  }
  for (const trap of sampleOf(
    traps.filter(({ when }) => when === "after"),
    6,
  )) {
    await first.strike(trap, "SIGSTOP");
    // Longer than its leases, and than recovery leaves a branch alone.
    await Promise.all([wait(13_000), application.goesOn(second, third)]);
    first.signal("SIGCONT");
    await application.goesOn(first);
    [first, second, third] = [second, third, first];
  }
  await crashPostgres(server.pool);
  await application.goesOn(first, second, third);

  const { c, sales } = await application.expectAgreement(first, second, third);
  await expect.poll(() => c.recover(), patiently).toEqual([]);
  expect(await countsOf(c, "hooks")).toEqual({ available: sales.length, leased: 0, held: 0 });
});

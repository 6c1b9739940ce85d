// tags: slow
/** A service with relays loses and doubles no row when it is killed. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { RECOVERED_AFTER_MS } from "../../../client/src/coordinator/branch.ts";
import type { ServiceWanted } from "../../support/servers/service.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { isFull } from "../../support/suite/size.ts";
import { type Gate, gateTo, LONG, type Pattern, useDatabase } from "./relay.ts";
import { insert, kinds, newDataDir, type Relaying, startRelaying } from "./relaying-service.ts";

const newPostgres = useDatabase("postgres");

const newStore: Readonly<Record<string, () => Promise<ServiceWanted>>> = {
  SQLite: async () => ({ dataDir: newDataDir() }),
  PostgreSQL: async () => ({ env: { CAIRN_DATABASE: (await newPostgres()).url, CAIRN_ALLOW_FSYNC_OFF: "1" } }),
};

/** The first statement of a hand-over that changes or locks anything. */
const CLAIMS = /claimed_until/;
const REMOVES = /delete.*cairn_outbox/is;
const COMMITS = /commit\0?$/i;

/** The recovery of a start begins a hand-over of its own, and then looks for old commit records. */
const ENDS_RECOVERY = "decided_at <";

/** Until the relay only polls. */
const untilIdle = async (gate: Gate): Promise<void> => {
  await expect.poll(() => gate.sent, LONG).toContain(ENDS_RECOVERY);
  gate.requests.length = 0;
  const lastOnTables = () => gate.requests.filter(({ text }) => text.includes("cairn_")).slice(-4);
  await expect.poll(() => lastOnTables().filter(({ text }) => /max\(id\)/i.test(text)).length, LONG).toBe(4);
  // A recovery ends with an empty hand-over, which has fewer statements.
  gate.requests.length = 0;
};

const inDoubt = async ({ cairn }: Relaying): Promise<unknown[]> =>
  (await cairn.connection.call<{ branches: unknown[] }>("GET", "/dtx")).branches;

/** A recovery that committed a branch whose rows were handed over again would double them. Each start runs one. */
async function afterRecovery(start: () => Promise<Relaying>): Promise<Relaying> {
  await sleep(RECOVERED_AFTER_MS);
  const service = await start();
  await expect.poll(() => inDoubt(service), LONG).toEqual([]);
  return service;
}

describe.each(kinds)("on %s", (kind) => {
  const newDatabase = kind === "postgres" ? newPostgres : useDatabase(kind);

  // The relay's statements don't depend on the store, so one database is enough for the second store.
  const stores = Object.entries(newStore).slice(0, isFull && kind === "postgres" ? undefined : 1);

  describe.each(stores)("with the store in %s", (_, open) => {
    it("a kill before and after each statement of a hand-over", async () => {
      const [database, store] = [await newDatabase(), await open()];
      const gate = await gateTo(database.url);
      const start = (): Promise<Relaying> => startRelaying([gate.url], store);
      const sent: string[] = [];
      const send = (): Promise<unknown> => {
        sent.push(`${sent.length}`, `${sent.length + 1}`);
        return insert(database, sent.slice(-2));
      };
      let service = await start();
      await untilIdle(gate);
      await send();
      await service.arrived(...sent);
      const statements = gate.requests.slice(gate.requests.findIndex(({ text }) => CLAIMS.test(text)));
      const removal = statements.findIndex(({ text }) => REMOVES.test(text));
      const count = statements.findIndex(({ text }, at) => at > removal && COMMITS.test(text)) + 1;
      expect(count).toBeGreaterThan(2);

      const seen = new Set<string>();
      for (let step = isFull ? 0 : count - 1; step < count; step++) {
        for (const what of ["request", "answer"] as const) {
          await untilIdle(gate);
          const before = (await inDoubt(service)).length;
          const held = gate.swallow(what, statementOfHandOver(step < count - 1 ? step : Infinity));
          await send();
          await held;
          const isPrepared = (await inDoubt(service)).length > before;
          await service.kill9();
          const hasRows = (await database.query("select id from cairn_outbox")).length > 0;
          seen.add(`${isPrepared ? "prepared" : "not prepared"}, ${hasRows ? "with" : "without"} rows`);

          gate.sent = "";
          service = await start();
          await send();
          await service.arrived(...sent);
        }
      }
      const early = isFull ? ["not prepared, with rows"] : [];
      expect([...seen]).toEqual([...early, "prepared, with rows", "prepared, without rows"]);
      if (!isFull) return;
      await service.kill9();
      expect(await (await afterRecovery(start)).bodies()).toEqual(sent);
    });

    itInRelease("kills at random moments, while two databases send", async () => {
      const [databases, store] = [[await newDatabase(), await newDatabase()], await open()];
      const start = (): Promise<Relaying> =>
        startRelaying(
          databases.map(({ url }) => url),
          store,
        );
      // Only a store in PostgreSQL can have two services.
      const services = [await start(), ...(store.dataDir === undefined ? [await start()] : [])];
      await services[0]?.said(/relays from.*relays from/s);
      let isSending = true;
      const sending = databases.map(async (database, from) => {
        const sent: string[] = [];
        while (isSending) {
          const bodies = Array.from(
            { length: 1 + Math.floor(Math.random() * 4) },
            (_, i) => `${from}.${sent.length + i}`,
          );
          await insert(database, bodies);
          sent.push(...bodies);
          await sleep(Math.random() * 30);
        }
        return sent;
      });
      try {
        for (let kills = 0; kills < 16; kills++) {
          const at = Math.floor(Math.random() * services.length);
          // The other kills can meet a relay's start.
          if (kills % 4 > 0) await services[at]?.said("relays from");
          await sleep(Math.random() * 500);
          await services[at]?.kill9();
          services[at] = await start();
        }
      } finally {
        isSending = false;
      }
      const sent = await Promise.all(sending);
      for (const database of databases)
        await expect.poll(() => database.query("select id from cairn_outbox"), LONG).toEqual([]);
      for (const service of services) await service.kill9();

      const bodies = await (await afterRecovery(start)).bodies();
      expect(sent.map((_, from) => bodies.filter((body) => body.startsWith(`${from}.`)))).toEqual(sent);
    });
  });
});

/** Matches the request that comes so many statements after the claim, or at the latest the COMMIT of the rows' removal. */
function statementOfHandOver(step: number): Pattern {
  let [hasClaimed, hasRemoved] = [false, false];
  let left = step;
  return {
    test(request) {
      hasClaimed ||= CLAIMS.test(request);
      hasRemoved ||= REMOVES.test(request);
      return hasClaimed && (left-- === 0 || (hasRemoved && COMMITS.test(request)));
    },
  };
}

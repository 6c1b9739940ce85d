import { beforeAll, describe, expect, it } from "vitest";
import { deferred } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import { begin, expectOk, expectRefused, newQueue } from "../../support/steps/moves.ts";

const service = useInProcessService();
let one: InProcess;

beforeAll(async () => {
  one = await service.process("one");
});

const names = async (query: { prefix?: string; limit?: number; cursor?: string } = {}) =>
  expectOk(await one.client.listSessions(query)).sessions.map(({ session }) => session);

describe("GET /sessions", () => {
  it("lists attached sessions, and ended ones with branches or commands, by name and in pages", async () => {
    const c = one.client;
    const queue = await newQueue(c);
    const [billing, audit, gone] = [
      await c.attached("l-billing", 30),
      await c.attached("l-audit", 30),
      await c.attached("l-gone"),
    ];
    const idle = await c.attached("l-idle", 100);
    for (let i = 0; i < 2; i++) await begin(billing, newXid());
    deferred(await audit.later.enqueue(queue, [{ body: "later" }]));
    await gone.detach("l-gone");

    expect(await names({ prefix: "l-" })).toEqual(["l-audit", "l-billing", "l-idle"]);
    expect(await names({ prefix: "l-b" })).toEqual(["l-billing"]);
    const first = expectOk(await c.listSessions({ prefix: "l-", limit: 2 }));
    expect(first.sessions).toMatchObject([
      { session: "l-audit", epoch: 1, state: "attached", unfinishedBranches: 0, hasIncompleteCommands: true },
      { session: "l-billing", epoch: 1, state: "attached", unfinishedBranches: 2, hasIncompleteCommands: false },
    ]);
    expect(await names({ prefix: "l-", limit: 2, cursor: first.cursor ?? "" })).toEqual(["l-idle"]);

    service.wait(31_000);
    const { sessions } = expectOk(await c.listSessions({ prefix: "l-" }));
    expect(sessions.map(({ session, state }) => [session, state])).toEqual([
      ["l-audit", "expired"],
      ["l-billing", "expired"],
      ["l-idle", "attached"],
    ]);
    await one.runWorker();
    expect(await names({ prefix: "l-a" })).toEqual([]);
    await idle.keepAlive("l-idle", 100);
    service.wait(80_000);
    expect(await names({ prefix: "l-i" })).toEqual(["l-idle"]);
  });

  it("finds an attached session behind many ended ones", async () => {
    const c = one.client;
    const ended = Array.from({ length: 120 }, (_, i) => `m-${String(i).padStart(3, "0")}`);
    for (const name of ended) await (await c.attached(name)).detach(name);
    await c.attached("m-last");
    const { sessions, cursor } = expectOk(await c.listSessions({ prefix: "m-", limit: 1 }));
    expect(sessions).toMatchObject([{ session: "m-last" }]);
    expect(cursor).toBeUndefined();
  });

  it("refuses a limit and a cursor that make no sense", async () => {
    for (const query of [{ limit: 0 }, { limit: 501 }, { cursor: "?" }, { prefix: "a#b" }]) {
      expectRefused(await one.client.listSessions(query), "invalid-argument");
    }
  });
});

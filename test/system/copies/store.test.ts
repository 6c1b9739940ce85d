// tags: slow
/** A database that has the store is copied. */
import { expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { callCairn, runCairn } from "../cli/cairn.ts";
import { sqlAt, useDatabase } from "../postgres/rig.ts";
import { at, BOTH_COMMANDS, dumpInto, expectHeld, expectWork, leaveMail, newMachine, openShop, say } from "./rig.ts";

const server = await useDatabase();

let databases = 0;
async function newDatabase(template?: string): Promise<string> {
  const name = `shop_${++databases}`;
  await server.sql(`create database ${name} template ${template ? new URL(template).pathname.slice(1) : "template0"}`);
  return at(server.url, { pathname: name });
}

async function newProduction(): Promise<string> {
  const url = await newDatabase();
  await leaveMail(url, "for Ann");
  return url;
}

it("holds a copy by template until `adopt` has emptied it, and leaves the original alone", async () => {
  const production = await newProduction();
  const staging = await newDatabase(production);
  await expectHeld(staging);

  expect(await say("adopt", production)).toMatchObject({ code: 1, err: expect.stringContaining("looks like no copy") });
  expect(await say("adopt", staging)).toMatchObject({ code: 0, err: "" });
  await expectWork(staging, []);
  await expectWork(production, ["for Ann"]);
});

it("lets a copy without work run, although it has a cron timer and a history", async () => {
  const template = await newDatabase();
  await expectWork(template, []);
  const shop = await openShop(template);
  await shop.mails.schedule("daily", "report", { cron: "0 0 1 1 *" });
  await shop.stop();
  const copy = await newDatabase(template);
  await Promise.all([leaveMail(copy, "a"), leaveMail(copy, "b")]);
  await expectWork(copy, ["a", "b"]);
});

itInRelease(
  "reconciles a store that was restored with an application's rows, but not from their former database",
  async () => {
    const [production, restored] = [await newProduction(), await newDatabase()];
    await dumpInto(production, restored);
    await expectWork(production, ["for Ann"]);
    await say("resume", restored);
    const reconcile = (from: string) => runCairn(["reconcile", "--database", restored, "--from", from]);

    expect(await reconcile(production)).toMatchObject({
      code: 2,
      out: expect.stringMatching(/^check .* was restored with the store: give --from /m),
    });
    expect(await reconcile(restored)).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^note .* has the store, and must be/m),
    });
    await expectWork(restored, ["for Ann"]);
  },
);

itInRelease("holds a dump, says so everywhere, and goes on without a restart after `resume`", async () => {
  const restored = await newDatabase();
  await dumpInto(await newProduction(), restored);
  expect(await callCairn(["queues", "--database", restored])).toMatchObject({
    code: 2,
    out: expect.stringMatching(BOTH_COMMANDS),
  });
  const log: string[] = [];
  const service = await startCairn({ database: restored, log: (line) => void log.push(line) });
  onTestFinished(service.stop);
  expect(log).toContainEqual(expect.stringMatching(BOTH_COMMANDS));
  expect(await (await fetch(`${service.url}/metrics`)).text()).toMatch(/^cairn_store_held 1$/m);
  await expectHeld(restored, { service: service.url });
  const shop = await openShop(restored);
  shop.work();
  await shop.send("while held");

  expect(await say("resume", restored)).toMatchObject({ code: 0, err: "" });
  await expect.poll(() => shop.mailed.toSorted()).toEqual(["for Ann", "from the copy", "while held"]);
  expect((await say("adopt", restored)).code).toBe(1);
});

type Shop = Awaited<ReturnType<typeof openShop>>;

const WORK: Record<string, (shop: Shop) => Promise<unknown>> = {
  "a delayed job": ({ mails }) => mails.send("later", { delaySeconds: 600 }),
  "a timer": ({ mails }) => mails.schedule("once", "reminder", { at: new Date(Date.now() + 3_600_000) }),
  async "a subscription"({ pool }) {
    const service = await startCairn({ database: pool.options.connectionString, push: { mailer() {} }, log() {} });
    const mails = new Cairn({ url: service.url }).queue("mails");
    await mails.declare({ push: { target: { function: "mailer" } } }).finally(service.stop);
  },
  "a row in the outbox": ({ pool }) =>
    pool.query("insert into cairn.cairn_outbox (queue, body) values ('undeclared', '1')"),
};

for (const [name, leave] of Object.entries(WORK)) {
  itInRelease(`holds a copy that has only ${name}`, async () => {
    const production = await newDatabase();
    const shop = await openShop(production);
    await leave(shop);
    await shop.stop();
    const copy = await openShop(await newDatabase(production));
    expect(await copy.cairn.connection.call("GET", "/store/status")).toMatchObject({ holdReason: "copy" });
  });
}

itInRelease("holds the outbox of a copy if the store's role can't see it", async () => {
  const production = await newDatabase();
  await server.sql("create role keeper login");
  await sqlAt(production, `grant create on database ${new URL(production).pathname.slice(1)} to keeper`);
  const serve = async (url: string) => {
    const service = await startCairn({ database: url.replace("postgres@", "keeper@"), log() {} });
    onTestFinished(service.stop);
    return service;
  };
  const first = await serve(production);
  await expectWork(production, [], { service: first.url });
  await first.stop();
  await sqlAt(production, `insert into cairn.cairn_outbox (queue, body) values ('mails', '"for Ann"')`);
  const staging = await newDatabase(production);
  const { url: service } = await serve(staging);
  await expectHeld(staging, { service });

  expect((await say("adopt", staging)).code).toBe(0);
  await expectWork(staging, [], { service });
});

itInRelease("holds a copy that replaces the tables under a running worker", async () => {
  const [production, staging] = [await newProduction(), await newDatabase()];
  const shop = await openShop(staging);
  shop.work();
  await shop.send("before");
  await expect.poll(() => shop.mailed).toEqual(["before"]);
  await dumpInto(production, staging);

  await expect.poll(() => shop.said.join("\n")).toMatch(BOTH_COMMANDS);
  await expect(shop.db.recover()).rejects.toThrow(BOTH_COMMANDS);
  await expect.poll(shop.waiting).toEqual(["for Ann"]);
  expect(shop.mailed).toEqual(["before"]);
});

itInRelease("adopts a dump without the store, whose application can then embed a new one", async () => {
  const staging = await newDatabase();
  await dumpInto(await newProduction(), staging, "--exclude-schema=cairn_service");
  await expect(openShop(staging)).rejects.toThrow("`cairn database adopt --database URL`");
  expect((await say("adopt", staging)).code).toBe(0);
  await expectWork(staging, []);
});

itInRelease("holds a copy of the disk, unless production says that it is the original", async () => {
  const machine = await newMachine();
  await machine.create("production");
  const production = await machine.start("production");
  await leaveMail(production.url, "for Ann");
  await production.stop();
  for (const copy of ["staging", "standby"]) await machine.exec("cp", "-R", "production", copy);
  const [staging, standby] = [await machine.start("staging"), await machine.start("standby")];
  await expectHeld(staging.url);
  expect((await say("adopt", staging.url)).code).toBe(0);
  await expectWork(staging.url, []);

  await expectHeld(standby.url);
  vi.stubEnv("CAIRN_IS_ORIGINAL", "yes");
  await expect(openShop(standby.url)).rejects.toThrow("CAIRN_IS_ORIGINAL must be 0 or 1");
  vi.stubEnv("CAIRN_IS_ORIGINAL", "1");
  expect((await say("adopt", standby.url, "--force")).code).toBe(1);
  await expectWork(standby.url, ["for Ann", "from the copy"]);
});

// tags: slow
/** A database that has the store is copied. */
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { startCairn } from "../../../local/index.ts";
import { watchWarnings } from "../../client/support/watch-warnings.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { isFull } from "../../support/suite/size.ts";
import { callCairn, runCairn } from "../cli/cairn.ts";
import { sqlAt, useDatabase } from "../postgres/rig.ts";
import {
  adopt,
  at,
  BOTH_COMMANDS,
  dumpInto,
  expectHeld,
  expectWork,
  KINDS,
  leaveMails,
  openShop,
  runAs,
  SUCCESS,
  say,
} from "./rig.ts";

const server = await useDatabase();

beforeEach(() => runAs(undefined));

let databases = 0;
async function newDatabase(template?: string): Promise<string> {
  const name = `shop_${++databases}`;
  await server.sql(`create database ${name} template ${template ? new URL(template).pathname.slice(1) : "template0"}`);
  return at(server.url, { pathname: name });
}

async function newProduction(waiting: readonly string[] = ["for Ann"]): Promise<string> {
  const url = await newDatabase();
  await leaveMails(url, waiting);
  return url;
}

const refusal = (text: string) => ({ code: 1, err: expect.stringContaining(text) });

describe.each(isFull ? KINDS : KINDS.slice(0, 1))(
  "with the name $name and the jobs $waiting",
  ({ name, other, waiting }) => {
    beforeEach(() => runAs(name));

    it("holds a copy until `adopt` has emptied it, which is safe to repeat", async () => {
      const production = await newProduction(waiting);
      const staging = await newDatabase(production);
      runAs(other);
      await expectHeld(staging);

      expect(await adopt(production)).toMatchObject(refusal("nothing was deleted"));
      expect(await say("adopt", staging)).toMatchObject(refusal("and 1 job in its outbox, and all queues"));
      expect(await sqlAt(staging, "select from cairn.cairn_outbox")).toHaveLength(1);
      expect(await adopt(staging)).toMatchObject(SUCCESS);
      await leaveMails(staging, ["own"]);
      expect(await adopt(staging)).toMatchObject({ ...SUCCESS, out: expect.stringContaining("nothing was deleted") });
      await expectWork(staging, ["own"]);
      runAs(name);
      await expectWork(production, waiting);
    });

    itInRelease("runs a dump at once if it has a name, and otherwise after `resume`", async () => {
      const [restored, warnings] = [await newDatabase(), watchWarnings()];
      await dumpInto(await newProduction(waiting), restored);
      if (name === undefined) {
        await expectHeld(restored);
        for (const _ of ["once", "again"]) expect(await say("resume", restored)).toMatchObject(SUCCESS);
      } else expect(await adopt(restored)).toMatchObject(refusal("looks like the original"));

      await expectWork(restored, name ? waiting : [...waiting, "from the copy"]);
      expect(warnings.join().includes("has moved")).toBe(name !== undefined);
    });

    itInRelease("holds staging's program at production's URL if both have a name, and never production", async () => {
      const production = await newProduction(waiting);
      runAs(other);
      if (name === undefined) return expectWork(production, waiting);
      await expectHeld(production);
      expect(await runCairn(["queues", "--database", production])).toMatchObject({
        code: 2,
        out: expect.stringContaining("belongs to another environment"),
      });
      expect(await adopt(production)).toMatchObject(refusal('belongs to the environment "production"'));
      runAs(name);
      await expectWork(production, [...waiting, "from the copy"]);
    });

    itInRelease("starts empty after all tables were truncated under a running program", async () => {
      const production = await newProduction(waiting);
      const shop = await openShop(production);
      const [{ names } = {}] = await sqlAt(
        production,
        "select string_agg(schemaname || '.' || tablename, ',') as names from pg_tables where schemaname like 'cairn%'",
      );
      // It can deadlock with the program's background work.
      await vi.waitFor(() => sqlAt(production, `truncate ${names} restart identity`), 20_000);
      await shop.db.recover();
      await shop.stop();
      await expectWork(production, []);
    });
  },
);

it.each([[[]], [["seed"]]])(
  "runs the clone of a test's template with the jobs %j, but only in a test",
  async (seeds) => {
    vi.stubEnv("NODE_ENV", "test");
    const template = await newProduction(seeds);
    await expectWork(await newDatabase(template), seeds);
    runAs(undefined);
    await expectHeld(await newDatabase(template));
  },
);

itInRelease("warns of a database without a name until `resume` gives it one", async () => {
  const [production, warnings] = [await newProduction(), watchWarnings()];
  runAs("production");
  await leaveMails(production, []);
  expect(warnings).toEqual([expect.stringContaining("has no name")]);
  await expectHeld(await newDatabase(production));

  expect(await say("resume", production)).toMatchObject({ ...SUCCESS, out: expect.stringContaining('"production"') });
  await expectWork(await newDatabase(production), ["for Ann"]);
});

it.each([undefined, "production"])("`resume` keeps the name %s if only NODE_ENV names its process", async (name) => {
  runAs(name);
  const production = await newProduction();
  runAs(undefined);
  vi.stubEnv("NODE_ENV", "test");
  expect(await say("resume", production)).toMatchObject({ ...SUCCESS, out: expect.not.stringContaining('"test"') });
  runAs("production");
  await expectWork(production, ["for Ann"]);
});

it("refuses to adopt empty tables, in which a script's next run would not see that it has run", async () => {
  const preview = await newDatabase();
  await dumpInto(await newProduction(), preview, "--schema-only");
  expect(await adopt(preview, "--force")).toMatchObject(refusal("needs no command"));
  await expectWork(preview, []);
});

it.each([
  ["CAIRN_IS_ORIGINAL", "1", "CAIRN_IS_ORIGINAL has been removed: set CAIRN_ENVIRONMENT"],
  ["CAIRN_ENVIRONMENT", "my shop", "CAIRN_ENVIRONMENT must be"],
])("refuses %s=%s at the start", async (variable, value, text) => {
  const url = await newDatabase();
  vi.stubEnv(variable, value);
  await expect(openShop(url)).rejects.toThrow(text);
  await expect(startCairn({ database: url })).rejects.toThrow(text);
  expect(await say("resume", url)).toMatchObject(refusal(text));
});

itInRelease("says what replaces the methods and commands of 0.11.0", async () => {
  const { db } = await openShop(await newDatabase());
  for (const verb of ["adopt", "resume"] as const) {
    expect(Object(db)[verb]).toThrow(`cairn database ${verb}`);
    expect(await callCairn(["relay", verb, "--database", server.url])).toMatchObject(refusal("cairn database resume"));
  }
});

itInRelease(
  "reconciles a store that was restored with an application's rows, but not from their former database",
  async () => {
    runAs("production");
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
    runAs("staging");
    expect((await runCairn(["queues", "--database", restored])).out).toContain("another environment");
  },
);

itInRelease(
  "says everywhere that a dump with only a cron timer is held, and goes on without a restart after `resume`",
  async () => {
    const [production, restored] = [await newDatabase(), await newDatabase()];
    const original = await openShop(production);
    await original.mails.schedule("digest", "cron", { cron: "0 0 1 1 *" });
    await original.stop();
    await dumpInto(production, restored);
    expect(await runCairn(["queues", "--database", restored])).toMatchObject({
      code: 2,
      out: expect.stringMatching(BOTH_COMMANDS),
    });
    const log: string[] = [];
    const service = await startCairn({ database: restored, log: (line) => void log.push(line) });
    onTestFinished(service.stop);
    expect(log).toContainEqual(expect.stringMatching(BOTH_COMMANDS));
    expect(await (await fetch(`${service.url}/metrics`)).text()).toMatch(/^cairn_store_held 1$/m);
    const shop = await openShop(restored, { recoverEverySeconds: 1 });
    shop.work();
    await shop.send("while held");
    await expect.poll(() => shop.said.join("\n")).toMatch(/Error: this database has moved or is a copy/);

    expect(await say("resume", restored)).toMatchObject(SUCCESS);
    await expect.poll(() => shop.mailed).toEqual(["while held"]);
    expect((await adopt(restored)).code).toBe(1);
  },
);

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
  await expect(openShop(staging)).rejects.toThrow("`cairn database adopt --delete-jobs --database URL`");
  expect(await adopt(staging)).toMatchObject(SUCCESS);
  await expectWork(staging, []);
});

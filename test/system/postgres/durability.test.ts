// tags: slow
/** A service starts on a server with `fsync=off` only if that is Neon, or if its operator allows it. */
import { expect, onTestFinished, test } from "vitest";
import { readArguments } from "../../../local/flags.ts";
import { readSettings } from "../../../local/settings.ts";
import { startService } from "../../support/servers/service.ts";
import { runCairn } from "../cli/cairn.ts";
import { useDatabase } from "./rig.ts";

const database = await useDatabase("fsync=off");

test("the refusal names the option of the command, of the environment and of startCairn, and each works", async () => {
  const refusal = await database.start("unsafe").catch(String);
  expect(refusal).toMatch(/has fsync=off.* --allow-fsync-off \(CAIRN_ALLOW_FSYNC_OFF=1, or allowFsyncOff: true/);
  expect(await database.sql("SELECT FROM pg_namespace WHERE nspname = 'unsafe_service'")).toEqual([]);
  await expect(database.start("unsafe", { allowFsyncOff: "no" as never })).rejects.toThrow("must be true or false");
  await database.start("unsafe", { allowFsyncOff: true });

  expect(readSettings({ CAIRN_ALLOW_FSYNC_OFF: "1" }).allowFsyncOff).toBe(true);
  expect(readSettings({}, readArguments(["--allow-fsync-off"])).allowFsyncOff).toBe(true);
  const env = { CAIRN_DATABASE: database.url, DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined };
  const service = await startService({ args: ["--allow-fsync-off"], env });
  onTestFinished(async () => void (await service.stop()));
  expect(await runCairn(["store", "status", "--database", database.url])).toMatchObject({ code: 0 });
});

test("Neon needs no option, also for a role without privileges", async () => {
  await database.sql("CREATE ROLE neondb_owner LOGIN");
  await database.sql("CREATE DATABASE neondb OWNER neondb_owner");
  await database.sql("ALTER DATABASE neondb SET neon.timeline_id = 'fedcba9876543210fedcba9876543210'");
  const url = database.url.replace("postgres@", "neondb_owner@").replace(/postgres$/, "neondb");
  const service = await database.start("cairn", { database: url });
  expect((await fetch(`${service.url}/health`)).status).toBe(200);
});

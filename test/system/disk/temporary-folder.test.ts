// tags: nightly
/** In many containers, only the data folder is writable. */
import { readdirSync, statSync, utimesSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { usePostgres } from "../../support/postgres.ts";
import { runCairn } from "../cli/cairn.ts";
import { newFolder, serviceOn } from "./rig.ts";

const postgres = usePostgres("fsync=on");

it("large sends, a backup and its restores need no temporary folder", async () => {
  const [dataDir, watched, backup] = [newFolder(), newFolder(), join(newFolder(), "backup")];
  // SQLite deletes a temporary file as soon as it has opened it, so only the folder's time shows it.
  utimesSync(watched, 0, 0);
  const env = { SQLITE_TMPDIR: watched, TMPDIR: join(backup, "missing") };
  const queue = new Cairn({ url: (await serviceOn(dataDir, { env })).baseUrl }).queue("q");
  await queue.declare();
  for (const [count, bytes] of [
    [1, 900_000],
    [500, 2_000],
    [6, 600_000],
  ] as const) {
    await queue.sendAll(Array.from({ length: count }, () => ({ body: "x".repeat(bytes) })));
  }
  const { PGUSER, PGHOST, PGPORT, PGDATABASE } = postgres.env;
  for (const args of [
    ["backup", backup, "--data", dataDir],
    ["restore", backup, "--data", newFolder()],
    ["restore", backup, "--database", `postgres://${PGUSER}@${PGHOST}:${PGPORT}/${PGDATABASE}`],
  ]) {
    expect(await runCairn(args, env)).toMatchObject({ code: 0, err: "" });
  }

  expect(statSync(watched).mtimeMs).toBe(0);
  expect(readdirSync(dirname(backup))).toEqual(["backup"]);
});

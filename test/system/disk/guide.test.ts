// tags: nightly
/** Runs the commands of the guide for your own servers with SQLite, in a folder of its own and as this user. It needs neither systemd nor a proxy. */
import { execFile } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { page } from "../../../scripts/docs/markdown.ts";
import { startPostgres, urlOf } from "../../support/servers/postgres.ts";
import { bundled, compileCache } from "../cli/cairn.ts";
import { serviceOn } from "./rig.ts";

it("the guide's service starts, is backed up by its unit, is restored, and moves to PostgreSQL", async () => {
  const root = mkdtempSync(join(tmpdir(), "cairn-guide-"));
  onTestFinished(() => rmSync(root, { recursive: true, force: true }));
  const guide = ["own-servers", "backups", "configuration"]
    .map((name) => page(`docs/operations/${name}.md`))
    .join("")
    .replaceAll(/\/(etc|var\/lib|var\/backups)\/cairn\b/g, (path) => root + path);
  const backups = join(root, "var/backups/cairn");
  for (const folder of [backups, join(root, "etc/cairn")]) mkdirSync(folder, { recursive: true });
  writeFileSync(join(root, "cairn"), `#!/bin/sh\nexec "${process.execPath}" "${await bundled()}" "$@"\n`, {
    mode: 0o700,
  });
  const line = (pattern: RegExp): string =>
    pattern.exec(guide)?.[1] ?? expect.unreachable(`the guide lacks ${pattern}`);
  const run = async (command: string, env = {}): Promise<string> => {
    const options = { cwd: root, env: { ...compileCache, PATH: `${root}:${process.env.PATH}`, ...env } };
    return (await promisify(execFile)("sh", ["-c", command], options)).stdout;
  };
  const start = (env = {}) =>
    serviceOn(line(/`CAIRN_DATA=(\S+)`/), {
      args: line(/^ExecStart=cairn start (.*)/m).split(" "),
      env,
    });

  await run(line(/^(echo .*tokens)$/m));
  const [CAIRN_TOKEN] = readFileSync(join(root, "etc/cairn/tokens"), "utf8").split(" ");
  const first = await start();
  await run("cairn create q && cairn send q kept", { CAIRN_TOKEN, CAIRN_URL: first.baseUrl });

  const old = join(backups, "cairn-old.sqlite");
  writeFileSync(old, "");
  utimesSync(old, 0, 0);
  // A unit doubles the characters that systemd would replace.
  await run(line(/^ExecStart=(sh .*)/m).replaceAll(/([$%])\1/g, "$1"));
  await run(line(/^ExecStartPost=(.*)/m));
  expect(existsSync(old)).toBe(false);
  const names = readdirSync(backups);
  expect(names).toEqual([expect.stringMatching(/^cairn-\d{8}T\d{6}Z\.sqlite$/)]);

  expect(await first.stop()).toBe(0);
  await run(`${line(/^(mv .*)/m)} && ${line(/^runuser -u cairn -- (cairn restore .*)/m)}`, {
    BACKUP: join(backups, ...names),
  });
  const second = await start();
  expect(await run("cairn receive q", { CAIRN_TOKEN, CAIRN_URL: second.baseUrl })).toBe("kept\n");

  await run("cairn send q moved", { CAIRN_TOKEN, CAIRN_URL: second.baseUrl });
  expect(await second.stop()).toBe(0);
  const postgres = await startPostgres();
  onTestFinished(postgres.stop);
  await run(`${line(/^runuser -u cairn -- (cairn backup .*)/m)} && ${line(/^(cairn restore .*)/m)}`, {
    URL: urlOf(postgres),
  });
  const third = await start({ CAIRN_DATABASE: urlOf(postgres) });
  expect(await run("cairn receive q", { CAIRN_TOKEN, CAIRN_URL: third.baseUrl })).toBe("moved\n");
});

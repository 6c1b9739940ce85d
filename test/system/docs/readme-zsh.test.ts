// tags: slow needs-time needs-zsh
/**
 * Pastes each of the README's blocks of commands into an interactive zsh. Programs that need an account, a registry or a database are
 * stand-ins that print their arguments. `packages/server.test.ts` and `python/serve.test.ts` run the real ones that install and serve.
 */
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { startService } from "../../support/servers/service.ts";
import { root } from "../../support/suite/tags.ts";
import { newFolder } from "../disk/rig.ts";
import { startZsh, type Zsh } from "./zsh.ts";

const all = blocks(page("README.md"));
const ofCommands = all.filter(({ language }) => /^(console|sh)$/.test(language)).map(({ lines }) => lines);
const blockWith = (text: string): readonly string[] =>
  ofCommands.find((lines) => lines.join("\n").includes(text)) ?? expect.unreachable(`no block has ${text}`);

async function open(cwd: string, env: NodeJS.ProcessEnv = {}): Promise<Zsh> {
  const zsh = await startZsh(cwd, env);
  onTestFinished(zsh.end);
  return zsh;
}

/** It also leaves the files that later commands need. */
const STAND_IN = `#!/bin/sh
(IFS='|'; echo "\${0##*/}|$*\${AWS_REGION:+ in $AWS_REGION}")
case "$*" in
  pack*) touch cairn-server-1.0.0.tgz ;;
  *--outputs-file*) mkdir cdk.out; echo '{"CairnTrial-demo":{"ApiUrl":"https://api.invalid"}}' >cdk.out/trial.json ;;
esac`;

function openWithStandIns(): Promise<Zsh> {
  const folder = newFolder();
  const bin = join(folder, "bin");
  mkdirSync(bin);
  for (const name of ["aws", "cairn-worker", "npm", "npx", "pip"]) {
    writeFileSync(join(bin, name), STAND_IN, { mode: 0o755 });
  }
  return open(folder, { PATH: bin + delimiter + process.env.PATH, DATABASE_URL: "postgres://shop.invalid/a?b=c" });
}

const withStandIns: Readonly<Record<string, readonly string[]>> = {
  "pip install": ["pip|install|./python|./python/server", "cairn-worker|--serve|jobs:app"],
  "npm pack": ["npm|pack|--quiet|/path/to/cairn", "npm|install|./cairn-server-1.0.0.tgz|pg|@types/pg"],
  "cairn start": ["npx|--no|--|cairn|start|--database|postgres://shop.invalid/a?b=c"],
  "aws login": [
    "aws|login",
    "npm|ci",
    "npx|cdk|bootstrap",
    "npx|cdk|deploy|-c|trial=demo|--outputs-file|cdk.out/trial.json",
    "npm|run|-s|cairn|--|verify|--url|https://api.invalid",
    "npx|cdk|destroy|CairnTrial-demo|-c|trial=demo",
  ],
};

it("this file pastes each block of commands", () => {
  const pasted = ["npm run crash", "curl", ...Object.keys(withStandIns)].map(blockWith);

  expect(new Set(pasted)).toEqual(new Set(ofCommands));
});

it("the first block prints what the README shows below it, and leaves no data", async () => {
  const [command, output] = all;
  const TMPDIR = newFolder();
  // It must ignore the variable that names a user's store. A silent npm prints no banner and no spinner.
  const zsh = await open(root, { TMPDIR, CAIRN_DATABASE: "not a URL", npm_config_loglevel: "silent" });

  expect(await zsh.paste(command?.lines ?? [])).toBe(`${output?.lines.join("\n")}\n`);
  expect(readdirSync(TMPDIR).filter((name) => name.startsWith("cairn"))).toEqual([]);
});

it("the calls of curl deliver a message in two phases", async () => {
  const service = await startService();
  onTestFinished(async () => void (await service.stop()));
  const lines = blockWith("curl").map((line) => line.replace("http://127.0.0.1:8080", service.baseUrl));
  expect(lines[0]).toBe(`cairn=${service.baseUrl}`);

  expect(await (await open(newFolder())).paste(lines)).toMatch(/"state":"prepared".*"xa":"XA_OK".*"body":"coffee"/s);
});

it.each(Object.entries(withStandIns))("the block with %s passes its arguments as written", async (text, calls) => {
  const zsh = await openWithStandIns();

  expect(await zsh.paste(blockWith(text))).toBe(`${calls.join("\n")}\n`);
});

it("this shell has the traps that a script lacks", async () => {
  const zsh = await openWithStandIns();

  expect(await zsh.paste(["aws login # comment"])).toBe("aws|login|#|comment\n");
  await expect(zsh.paste(["aws what?"])).rejects.toThrow("no matches found");
  await expect(zsh.paste(["false", "true"])).rejects.toThrow("failed with 1");
});

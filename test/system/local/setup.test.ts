// tags: nightly
import { type ChildProcess, spawn } from "node:child_process";
import { chmod, copyFile, mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { isAlive } from "../../support/servers/processes.ts";

const repository = fileURLToPath(new URL("../../..", import.meta.url));
let clone = "";

const installing = "installing all npm packages, including the development tools…\n";

/** A clone with one package in its lockfile, and a fake npm that records its calls and installs that package. PostgreSQL is installed. */
beforeEach(async () => {
  clone = await mkdtemp(join(tmpdir(), "cairn-setup-"));
  await mkdir(join(clone, "scripts"));
  await mkdir(join(clone, "bin"));
  await copyFile(join(repository, "scripts/setup.mjs"), join(clone, "scripts/setup.mjs"));
  await writeFile(join(clone, "package-lock.json"), lockfile("1.0.0"));
  await writeFile(
    join(clone, "script.mjs"),
    "console.log(JSON.stringify([process.argv.slice(2), process.env.PATH])); process.exitCode = 7;",
  );
  await fakeNpm("sleep 0.3; mkdir -p node_modules; cp package-lock.json node_modules/.package-lock.json");
  await fakeProgram("initdb", "");
});
afterEach(() => rm(clone, { recursive: true, force: true }));

test("installs missing packages only once, even with two concurrent starts", async () => {
  const both = await Promise.all([setUp(["script.mjs", "a", "b c"]), setUp(["script.mjs"])]);
  expect(both.map(({ code }) => code)).toEqual([7, 7]);
  expect(JSON.parse(both[0].stdout)[0]).toEqual(["a", "b c"]);
  expect(JSON.parse(both[0].stdout)[1].split(delimiter)[0]).toBe(join(clone, "node_modules/.bin"));
  expect(both.filter(({ stderr }) => stderr.includes(installing))).toHaveLength(1);
  expect((await setUp(["script.mjs"])).stderr).toBe("");
  expect(await npmCalls()).toHaveLength(1);
  expect((await npmCalls())[0]).toMatch(/^ci /);
});

test("installs development packages and the CDK only when a script other than the service needs them", async () => {
  await mkdir(join(clone, "local"), { recursive: true });
  await writeFile(join(clone, "local/start.ts"), "");
  const packages = {
    "a-workspace": { version: "1.0.0" },
    "node_modules/one": { version: "1.0.0" },
    "node_modules/tool": { version: "1.0.0", dev: true },
    "node_modules/peer-of-a-workspace": { version: "1.0.0", peer: true },
  };
  await writeFile(join(clone, "package-lock.json"), JSON.stringify({ packages }));
  await fakeNpm(
    `mkdir -p node_modules; case "$*" in *--omit=dev*) echo '{"packages":{"node_modules/one":{"version":"1.0.0"}}}';; *) cat package-lock.json;; esac > node_modules/.package-lock.json`,
  );
  for (const script of ["local/start.ts", "local/start.ts", "script.mjs", "local/start.ts"]) await setUp([script]);
  expect(await npmCalls()).toEqual([
    expect.stringContaining("--omit=dev --omit=peer"),
    expect.stringContaining("--include=dev"),
  ]);
});

test("adds PGlite for the first example only, and installs no PostgreSQL for it, and nothing more for the crash", async () => {
  for (const folder of ["local", "examples", "examples/tour"]) await mkdir(join(clone, folder));
  const scripts = ["local/start.ts", "examples/first.ts", "examples/tour/crash.ts"];
  for (const script of scripts) await writeFile(join(clone, script), "");
  const lean = { "node_modules/one": { version: "1.0.0" } };
  const first = { ...lean, "node_modules/@electric-sql/pglite": { version: "2.0.0", dev: true } };
  const all = { ...first, "node_modules/tool": { version: "1.0.0", dev: true } };
  await writeFile(join(clone, "package-lock.json"), JSON.stringify({ packages: all }));
  const print = (packages: object): string => `echo '${JSON.stringify({ packages })}'`;
  await fakeNpm(
    `mkdir -p node_modules; case "$*" in *pglite*) ${print(first)};; *) ${print(lean)};; esac > node_modules/.package-lock.json`,
  );
  // Debian's PostgreSQL would be found even without the PATH.
  const file = join(clone, "scripts/setup.mjs");
  await writeFile(file, (await readFile(file, "utf8")).replace("/usr/lib/postgresql", join(clone, "missing")));
  await rm(join(clone, "bin/initdb"));
  await fakeProgram("micromamba", "exit 1");
  const PATH = [join(clone, "bin"), "/usr/bin", "/bin"].join(delimiter);

  for (const script of [...scripts, ...scripts]) {
    expect((await end(launch([script], PATH))).code).toBe(0);
  }
  expect(await npmCalls()).toEqual([
    expect.stringMatching(/^ci .*--omit=dev/),
    expect.stringMatching(/^install @electric-sql\/pglite@2\.0\.0 --save-prod --no-save .*--omit=dev/),
  ]);
});

test.each([
  ["linux", [/^install @dynoxide\/linux-x64@1\.0\.0 --save-prod --no-save .*--omit=dev/]],
  ["darwin", []],
])("on %s, adds Dynoxide only for the tour, and only if it can run", async (platform, forTour) => {
  for (const folder of ["local", "examples", "examples/tour"]) await mkdir(join(clone, folder));
  const scripts = ["local/start.ts", "examples/tour/tour.ts"];
  for (const script of scripts) await writeFile(join(clone, script), "");
  const packages = { "node_modules/@dynoxide/linux-x64": { version: "1.0.0", dev: true, optional: true } };
  const one = { "node_modules/one": { version: "1.0.0" } };
  await writeFile(join(clone, "package-lock.json"), JSON.stringify({ packages: { ...one, ...packages } }));
  await fakeNpm(
    `mkdir -p node_modules; case "$*" in *dynoxide*) cat package-lock.json;; *) echo '${JSON.stringify({ packages: one })}';; esac > node_modules/.package-lock.json`,
  );
  const pretend = `Object.defineProperties(process, { platform: { value: "${platform}" }, arch: { value: "x64" } });`;
  await writeFile(join(clone, "pretend.cjs"), pretend);

  for (const script of [...scripts, ...scripts]) {
    const args = ["--require=./pretend.cjs", "scripts/setup.mjs", script];
    expect((await end(spawn(process.execPath, args, { cwd: clone, env: environment() }))).code).toBe(0);
  }
  expect(await npmCalls()).toEqual([/^ci .*--omit=dev/, ...forTour].map((call) => expect.stringMatching(call)));
});

test.each([
  [["local/start.ts", "--relay", "postgres://db/shop"]],
  [["cli/cairn.ts", "start", "--relay=mysql://db/shop"]],
  [["CAIRN_RELAY=postgres://db/shop", "local/start.ts"]],
])("adds the drivers of the databases for %j", async (words) => {
  for (const folder of ["local", "cli"]) await mkdir(join(clone, folder));
  for (const script of ["local/start.ts", "cli/cairn.ts"]) await writeFile(join(clone, script), "");
  const lean = { "node_modules/one": { version: "1.0.0" } };
  const drivers = {
    "node_modules/pg": { version: "8.0.0", dev: true },
    "node_modules/mysql2": { version: "3.0.0", dev: true },
  };
  await writeFile(join(clone, "package-lock.json"), JSON.stringify({ packages: { ...lean, ...drivers } }));
  await fakeNpm(
    `mkdir -p node_modules; case "$*" in *mysql2*) cat package-lock.json;; *) echo '${JSON.stringify({ packages: lean })}';; esac > node_modules/.package-lock.json`,
  );

  for (const one of [["local/start.ts"], words, words, ["local/start.ts"]]) expect((await setUp(one)).code).toBe(0);
  expect(await npmCalls()).toEqual([
    expect.stringMatching(/^ci .*--omit=dev/),
    expect.stringMatching(/^install pg@8\.0\.0 mysql2@3\.0\.0 --save-prod --no-save .*--omit=dev/),
  ]);
});

test("shows that an installation is alive, and when it has ended", async () => {
  const file = join(clone, "scripts/setup.mjs");
  await writeFile(file, (await readFile(file, "utf8")).replace("progressMs = 10_000", "progressMs = 20"));

  expect((await setUp(["script.mjs"])).stderr).toMatch(/(still installing after \d+ s…\n)+installed in \d+ s\n$/);
});

test("installs again after the lockfile has changed", async () => {
  await setUp(["script.mjs"]);
  await writeFile(join(clone, "package-lock.json"), lockfile("1.0.1"));
  await setUp(["script.mjs"]);
  expect(await npmCalls()).toHaveLength(2);
});

test.each([
  ["20.19.0", 1],
  ["25.9.0", 1],
  ["26.0.0", 7],
])("a start on Node %s ends with %i, even if micromamba could install another", async (version, code) => {
  await fakeProgram("micromamba", "exit 3");
  await writeFile(
    join(clone, "pretend.cjs"),
    `Object.defineProperty(process.versions, "node", { value: "${version}" });`,
  );
  const env = { ...environment(), PATH: [join(clone, "bin"), "/usr/bin", "/bin"].join(delimiter) };
  const args = ["--require=./pretend.cjs", "scripts/setup.mjs", "script.mjs"];
  const ended = await end(spawn(process.execPath, args, { cwd: clone, env }));

  expect(ended.code).toBe(code);
  const refusal = `cairn: this can't run on Node ${version}: install Node 26 or later from https://nodejs.org\n`;
  expect(ended.stderr).toEqual(code === 1 ? refusal : expect.stringContaining(installing));
});

test("takes over the lock of a killed setup", async () => {
  await mkdir(join(clone, ".cairn"));
  await writeFile(join(clone, ".cairn/setup.lock"), "999999999");
  expect((await setUp(["script.mjs"])).code).toBe(7);
});

test("goes on waiting after the folder of the lock was deleted", async () => {
  await mkdir(join(clone, ".cairn"));
  await writeFile(join(clone, ".cairn/setup.lock"), String(process.pid));
  const ended = setUp(["script.mjs"]);
  await sleep(1_000);
  await rm(join(clone, ".cairn"), { recursive: true });
  expect(await ended).toMatchObject({ code: 7, stderr: expect.stringContaining(installing) });
});

test("prints npm's errors and one line if the installation fails", async () => {
  await fakeNpm("echo 'npm error network' >&2; exit 3");
  const { code, stdout, stderr } = await setUp(["script.mjs"]);
  expect([code, stdout]).toEqual([1, ""]);
  expect(stderr.replaceAll(/still .*\n/g, "")).toBe(
    `${installing}npm error network\ncairn: the dependencies could not be installed (npm ci: 3)\n`,
  );
});

test.each(["SIGINT", "SIGTERM"] as const)("forwards %s and exits like the script", async (signal) => {
  await writeFile(
    join(clone, "script.mjs"),
    `process.on("${signal}", () => process.exit(5)); setInterval(() => {}, 99); console.log("up");`,
  );
  const child = launch(["script.mjs"]);
  const ended = end(child);
  await new Promise((resolve) => child.stdout?.once("data", resolve));
  child.kill(signal);
  expect((await ended).code).toBe(5);
});

test("ends with the signal that ended the script", async () => {
  await writeFile(join(clone, "script.mjs"), 'process.kill(process.pid, "SIGTERM"); setInterval(() => {}, 99);');
  expect(await end(launch(["script.mjs"]))).toMatchObject({ code: null, signal: "SIGTERM" });
});

test("a service started by npm ends with npm, also after kill -9", async () => {
  await writeFile(join(clone, "script.mjs"), "console.log(process.pid); setInterval(() => {}, 99);");
  await setUpOnce();
  const npm = spawn("/bin/sh", ["-c", `"$@" & wait`, "sh", process.execPath, "scripts/setup.mjs", "script.mjs"], {
    cwd: clone,
    env: { ...environment(), npm_lifecycle_event: "start" },
  });
  const pid = await new Promise<number>((resolve) => npm.stdout.once("data", (text) => resolve(Number(text))));
  onTestFinished(() => void (isAlive(pid) && process.kill(pid, "SIGKILL")));
  npm.kill("SIGKILL");
  await expect.poll(() => isAlive(pid)).toBe(false);
});

test("an installation ends with npm, too", async () => {
  await fakeNpm("echo $$ >draft; mv draft pid; exec sleep 600");
  const npm = spawn("/bin/sh", ["-c", `"$@" & wait`, "sh", process.execPath, "scripts/setup.mjs", "script.mjs"], {
    cwd: clone,
    env: { ...environment(), npm_lifecycle_event: "test" },
  });
  const readPid = (): Promise<string> => readFile(join(clone, "pid"), "utf8");
  await expect.poll(readPid).toBeDefined();
  const pid = Number(await readPid());
  onTestFinished(() => void (isAlive(pid) && process.kill(pid, "SIGKILL")));
  npm.kill("SIGTERM");
  await expect.poll(() => isAlive(pid)).toBe(false);
});

test("sets the variables before the script's name, and a default only if its variable is empty", async () => {
  await writeFile(join(clone, "script.mjs"), "const { A, B, C } = process.env; console.log(A, B, C, process.argv[2]);");
  const args = ["scripts/setup.mjs", "A=--x=y", "B:=default", "C:=default", "script.mjs", "A=argument"];
  const env = { ...environment(), A: "given", B: "given", C: "" };

  expect((await end(spawn(process.execPath, args, { cwd: clone, env }))).stdout).toBe(
    "--x=y given default A=argument\n",
  );
});

interface Run {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

const setUp = (args: readonly string[]): Promise<Run> => end(launch(args));

function launch(args: readonly string[], PATH = environment().PATH): ChildProcess {
  const env = { ...environment(), PATH };
  return spawn(process.execPath, [join(clone, "scripts/setup.mjs"), ...args], { cwd: clone, env });
}

/** Without the variables of the npm process that runs these tests. */
function environment(): NodeJS.ProcessEnv {
  const own = Object.entries(process.env).filter(([name]) => !name.startsWith("npm_"));
  return { ...Object.fromEntries(own), PATH: [join(clone, "bin"), process.env.PATH].join(delimiter) };
}

function end(child: ChildProcess): Promise<Run> {
  let stdout = "";
  let stderr = "";
  child.stdout?.on("data", (chunk) => {
    stdout += chunk;
  });
  child.stderr?.on("data", (chunk) => {
    stderr += chunk;
  });
  return new Promise((resolve) => child.once("close", (code, signal) => resolve({ code, signal, stdout, stderr })));
}

async function setUpOnce(): Promise<void> {
  await mkdir(join(clone, "node_modules"));
  await copyFile(join(clone, "package-lock.json"), join(clone, "node_modules/.package-lock.json"));
}

const fakeNpm = (script: string): Promise<void> => fakeProgram("npm", script);

async function fakeProgram(name: string, script: string): Promise<void> {
  const file = join(clone, "bin", name);
  await writeFile(file, `#!/bin/sh\necho "$@" >>"${file}-calls"\n${script}\n`);
  await chmod(file, 0o755);
}

async function npmCalls(): Promise<readonly string[]> {
  return (await readFile(join(clone, "bin/npm-calls"), "utf8")).trim().split("\n");
}

function lockfile(version: string): string {
  const packages = {
    "": { name: "clone" },
    "node_modules/a": { version, integrity: `sha512-${version}` },
    "node_modules/for-another-platform": { version: "1.0.0", integrity: "sha512-x", optional: true },
  };
  return JSON.stringify({ lockfileVersion: 3, packages });
}

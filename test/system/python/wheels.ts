/** Builds and installs the two Python distributions as a user does, and runs their commands outside the clone. */
import { execFile } from "node:child_process";
import { cpSync, globSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished } from "vitest";
import { type Python, programOf } from "../../support/needs/python.ts";
import { type Database, LONG, type Running, run, untilSaid } from "../cli/relay.ts";

export const root = join(import.meta.dirname, "../../..");

const exec = promisify(execFile);
const OFFLINE = ["--no-index", "--no-build-isolation", "--no-cache-dir", "--disable-pip-version-check"];
const BUILT_FROM = ["{cli,client,console,lambdas,local,python,scripts,shared}", "{.,docs}/*.json"];

export function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "cairn-serve-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Makes a virtual environment that sees the libraries of its Python. Returns a PATH that has only its programs and Node. */
export async function install(folder: string, python: Python, ...sources: readonly string[]): Promise<string> {
  await exec(programOf(python), ["-m", "venv", "--system-site-packages", "--without-pip", folder]);
  await exec(join(folder, "bin/python"), ["-m", "pip", "install", ...sources, ...OFFLINE]);
  mkdirSync(join(folder, "node"));
  symlinkSync(process.execPath, join(folder, "node/node"));
  return `${folder}/bin:${folder}/node`;
}

/** The wheels of the working tree, and the PATH of an environment that has them. */
export function useWheels(): { readonly files: readonly string[]; readonly PATH: string } {
  const wheels = { files: [] as string[], PATH: "" };
  let folder = "";
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), "cairn-wheels-"));
    // pip builds in the folder that it is given.
    const clone = join(folder, "clone");
    for (const part of globSync(BUILT_FROM, { cwd: root }))
      cpSync(join(root, part), join(clone, part), { recursive: true });
    symlinkSync(join(root, "node_modules"), join(clone, "node_modules"));
    const build = ["-m", "pip", "wheel", "./python", "./python/server", "--wheel-dir", folder, ...OFFLINE];
    await exec(programOf("newest"), build, { cwd: clone });
    rmSync(clone, { recursive: true });
    wheels.files = globSync(join(folder, "*.whl")).sort();
    wheels.PATH = await install(join(folder, "environment"), "newest", ...wheels.files);
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
  return wheels;
}

export interface Worker extends Running {
  /** Of the worker. */
  pid(): number;
  /** The process of its service, if that runs. */
  service(): number | undefined;
}

/** A folder with `served.py`. `connection` has libpq's settings beyond, or instead of, those of the database's URL. */
export async function newProject(
  PATH: string,
  database: Database,
  variables: Record<string, string> = {},
  connection: Record<string, string | undefined> = {},
) {
  const folder = newFolder();
  cpSync(join(import.meta.dirname, "served.py"), join(folder, "served.py"));
  await database.query("create table if not exists items (item text); grant all on items to public");
  const { hostname: host, port, username: user, password, pathname } = new URL(database.url);
  const CONNECTION = JSON.stringify({ host, port, user, password, dbname: pathname.slice(1), ...connection });
  const env = { PATH, HOME: folder, LIBRARY: "psycopg", CONNECTION, CAIRN_ALLOW_FSYNC_OFF: "1", ...variables };
  const type = (command: string): Running =>
    run("/bin/sh", ["-c", `cd "$0" && echo "pid $$" && exec ${command}`, folder], env);
  const succeed = async (command: string): Promise<string> => {
    const running = type(command);
    expect(await running.ended, running.output()).toBe(0);
    return running.output().replace(/^pid \d+\n/, "");
  };
  const start = (command = "cairn-worker --serve served:app"): Worker => {
    const running = type(command);
    const pid = () => Number(/^pid (\d+)/.exec(running.output())?.[1]);
    return { ...running, pid, service: () => processesIn(folder).find((one) => isServiceOf(pid(), one)) };
  };
  const ready = async (command?: string): Promise<Worker> => {
    const worker = start(command);
    await Promise.race([
      untilSaid(worker, "the worker handles"),
      worker.ended.then(() => expect(worker.output()).toContain("the worker handles")),
    ]);
    return worker;
  };
  const send = (...items: string[]) =>
    succeed(`python -c 'import served, sys; served.send(*sys.argv[1:])' ${items.join(" ")}`);
  const rows = async () => (await database.query("select item from items")).map(({ item }) => item).sort();
  const expectRows = (...items: string[]) => expect.poll(rows, LONG).toEqual(items.toSorted());
  return { folder, type, succeed, start, ready, send, rows, expectRows, processes: () => processesIn(folder) };
}

/** Empty if the process has ended. */
export function procFile(pid: number | undefined, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, "utf8");
  } catch {
    return "";
  }
}

/** The running processes that a project's commands have started, even if their parents have ended. */
const processesIn = (folder: string): number[] =>
  readdirSync("/proc")
    .map(Number)
    .filter((pid) => pid > 0 && procFile(pid, "environ").split("\0").includes(`HOME=${folder}`));

const isServiceOf = (worker: number, pid: number): boolean =>
  procFile(pid, "status").includes(`\nPPid:\t${worker}\n`) && procFile(pid, "cmdline").includes("worker-service");

// tags: nightly needs-python
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type Contents, findMistakes } from "../../../examples/services/proof.ts";
import { findPython } from "../../../examples/services/python.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { isAlive } from "../../support/servers/processes.ts";
import { timesOf } from "../../support/suite/size.ts";
import { LONG } from "../cli/relay.ts";

const program = join(import.meta.dirname, "../../../examples/services/run.ts");

function start(args: readonly string[], env: object = {}) {
  const child = spawn(process.execPath, [program, ...args], { env: { ...process.env, ...env } });
  onTestFinished(() => void child.kill());
  const printed = { stdout: "", stderr: "" };
  for (const name of ["stdout", "stderr"] as const) {
    child[name].on("data", (chunk) => {
      printed[name] += chunk;
    });
  }
  return { child, printed, ended: once(child, "close").then(([code]) => ({ code, ...printed })) };
}

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "cairn-example-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

describe("the shop and the warehouse", () => {
  it.each([...flavours, "postgres"])(
    "have one parcel and one shipment for each order despite kills and restores, with the warehouse on %s",
    { timeout: 1_800_000 },
    async (server) => {
      const kills = server === flavours[0] ? timesOf(1, 3, 20) : 1;

      const { code, stdout, stderr } = await start(["--kills", String(kills), "--warehouse", server]).ended;

      expect({ code, stderr }, stdout).toEqual({ code: 0, stderr: "" });
      const programs = ["Cairn", "the shop", "the warehouse", "Cairn, with its data: an old backup is restored"];
      for (const victim of [...programs, "the shop's database", "the warehouse's database"]) {
        expect(stdout.split(`): ${victim}\n`), victim).toHaveLength(kills + 1);
      }
      expect(stdout).toMatch(/has ([1-9]\d*) orders and \1 shipments\nthe warehouse's \w+ has \1 parcels\n/);
      expect(stdout.toLowerCase()).toContain(`the warehouse's ${server}`);
    },
  );

  it("leave no process and no data behind after Ctrl-C", async () => {
    const folder = newFolder();
    // PostgreSQL runs as another user if root starts the test.
    chmodSync(folder, 0o777);
    const { child, printed, ended } = start(["--kills", "0"], { TMPDIR: folder });
    const children = () => readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, "utf8").match(/\d+/g);
    await expect.poll(() => printed.stdout, LONG).toContain("starting");
    await expect.poll(() => children()?.length, LONG).toBeGreaterThanOrEqual(5);
    const pids = children()?.map(Number) ?? [];

    child.kill("SIGINT");

    expect(await ended).toMatchObject({ code: 130, stderr: "" });
    await expect.poll(() => [pids.filter(isAlive), readdirSync(folder)], LONG).toEqual([[], []]);
  });

  it.each([
    ["--kills", "--kills must be a whole number from 0"],
    ["--warehouse", "--warehouse must be mysql, mariadb or postgres"],
  ])("refuse a wrong value of %s", async (flag, error) => {
    expect(await start([flag, "x"]).ended).toEqual({ code: 1, stdout: "", stderr: `example: ${error}\n` });
  });
});

describe("without SQLAlchemy", () => {
  /** Makes these scripts the only programs, and returns where the example is to install its Python. */
  function haveOnly(scripts: Readonly<Record<string, string>>): string {
    const folder = newFolder();
    for (const [name, script] of Object.entries(scripts)) {
      writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    }
    vi.stubEnv("PATH", folder);
    // It hides Debian's.
    writeFileSync(join(folder, "sqlalchemy.py"), "raise ImportError");
    vi.stubEnv("PYTHONPATH", folder);
    mkdirSync(join(folder, "own/bin"), { recursive: true });
    return join(folder, "own");
  }

  it("the example installs it once", async () => {
    const own = haveOnly({ micromamba: '/bin/ln -s /bin/true "$4/bin/python"' });
    const said: string[] = [];
    const find = () => findPython("mysql", (line) => said.push(line), own);

    const python = { program: join(own, "bin/python"), scheme: "mysql+pymysql" };
    expect([await find(), await find()]).toEqual([python, python]);
    expect(said).toEqual([expect.stringContaining(`installing SQLAlchemy and its driver into ${own}`)]);
  });

  it("the example names what it can't install, and why", async () => {
    const own = haveOnly({ python3: "echo No module named venv >&2; exit 1" });

    await expect(findPython("postgres", () => {}, own)).rejects.toThrow(
      /python3-sqlalchemy python3-psycopg2\n {2}micromamba: micromamba is not installed\n {2}pip: No module named venv$/,
    );
  });
});

describe("the proof", () => {
  const first = { order: 1, parcel: 7 };
  const second = { order: 2, parcel: 8 };
  const good: Contents = { orders: [1, 2], parcels: [first, second], shipments: [first, second], unfinished: 0 };

  it("finds no mistake in an order whose answer was lost", () => {
    expect(findMistakes(good, [1])).toEqual([]);
  });

  it.each<[string, Partial<Contents>]>([
    ["were confirmed, but are lost", { orders: [1], parcels: [first], shipments: [first] }],
    ["have no parcel", { parcels: [first], shipments: [first] }],
    ["have no shipment", { shipments: [first] }],
    ["have several parcels", { parcels: [first, second, { order: 2, parcel: 9 }] }],
    ["have several shipments", { shipments: [first, second, second] }],
    ["don't exist, but have a parcel", { parcels: [first, second, { order: 3, parcel: 9 }] }],
    ["have a shipment of a parcel that doesn't exist", { shipments: [first, { order: 2, parcel: 9 }] }],
    ["are unfinished", { unfinished: 1 }],
  ])("finds those that %s", (what, change) => {
    expect(findMistakes({ ...good, ...change }, [1, 2])).toContainEqual(expect.stringContaining(what));
  });
});

// tags: nightly
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { globSync, readdirSync, readFileSync } from "node:fs";
import { chmod, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, onTestFinished, test } from "vitest";
import { type Counts, findMistakes } from "../../../examples/orders/proof.ts";
import { isAlive } from "../../support/servers/processes.ts";

const fileOf = (name: string) => fileURLToPath(new URL(`../../../examples/orders/${name}`, import.meta.url));
const program = fileURLToPath(new URL("../../../examples/orders/run.ts", import.meta.url));

const run = (...args: readonly string[]) =>
  new Promise<{ readonly code: unknown; readonly stdout: string; readonly stderr: string }>((resolve) => {
    execFile(process.execPath, [program, ...args], (error, stdout, stderr) => {
      resolve({ code: error === null ? 0 : error.code, stdout, stderr });
    });
  });

describe("the shop", () => {
  test("has one payment and one receipt for each order, or cancels it by its timer, despite kills", async () => {
    const { code, stdout, stderr } = await run("--orders", "60", "--kills", "3");

    expect({ code, stderr }, stdout).toEqual({ code: 0, stderr: "" });
    for (const victim of ["the shop", "Cairn", "PostgreSQL's connections"]) {
      expect(stdout).toContain(`kill -9: ${victim}\n`);
    }
    const counts = /^(6\d) orders, (\d+) paid once, \2 receipts, ([1-9]\d*) cancelled, 0 messages left$/m;
    expect(stdout).toMatch(counts);
    const [orders, paid = 0, cancelled = 0] = counts.exec(stdout)?.slice(1).map(Number) ?? [];
    expect(paid + cancelled).toBe(orders);
    expect(stdout).toContain("proved: every order has exactly one payment and one receipt, or was cancelled once\n");
  });

  test("leaves no process and no data behind after Ctrl-C", async () => {
    const folder = await mkdtemp(join(tmpdir(), "cairn-interrupted-"));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    // PostgreSQL runs as another user if root starts the test.
    await chmod(folder, 0o777);
    const child = spawn(process.execPath, [program], { env: { ...process.env, TMPDIR: folder } });
    await once(child.stdout, "data");
    const pids = () =>
      globSync(join(folder, "cairn-postgres-*/data/postmaster.pid")).map((file) =>
        parseInt(readFileSync(file, "utf8"), 10),
      );
    await expect.poll(pids).toEqual([expect.any(Number)]);
    const [postgres = 0] = pids();

    child.kill("SIGINT");

    expect(await once(child, "exit")).toEqual([130, null]);
    await expect.poll(() => [isAlive(postgres), readdirSync(folder)]).toEqual([false, []]);
  });

  test("has less than 80 lines", () => {
    expect(readFileSync(fileOf("shop.ts"), "utf8").split("\n").length).toBeLessThan(80);
  });

  test("refuses a number of kills that is none", async () => {
    const stderr = "example: --kills must be a whole number from 0\n";
    expect(await run("--kills", "x")).toEqual({ code: 1, stdout: "", stderr });
  });
});

describe("the proof", () => {
  const good: Counts = {
    orders: 6,
    paid: 5,
    cancelled: 1,
    receipts: 5,
    receipted: 5,
    messages: 0,
    timers: 0,
    inDoubt: 0,
  };

  test("finds no mistake if orders, payments and receipts agree", () => {
    expect(findMistakes(good, 6)).toEqual([]);
  });

  test.each<[string, Partial<Counts>]>([
    ["a lost order", { orders: 5, paid: 4, receipts: 4, receipted: 4 }],
    ["an order that was not paid, or paid twice", { paid: 4, receipts: 4, receipted: 4 }],
    ["an unpaid order that was not cancelled, or cancelled twice", { cancelled: 0 }],
    ["a timer that is left", { timers: 1 }],
    ["a lost receipt", { receipts: 4, receipted: 4 }],
    ["a second receipt", { receipts: 6, receipted: 4 }],
    ["a second receipt for one order and none for another", { receipted: 3 }],
    ["a message that is left", { messages: 1 }],
    ["a transaction in doubt", { inDoubt: 1 }],
  ])("finds %s", (_, change) => {
    expect(findMistakes({ ...good, ...change }, 6)).toHaveLength(1);
  });
});

// tags: nightly
import { execFile } from "node:child_process";
import { rm } from "node:fs/promises";
import { dirname } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { isFull } from "../../support/suite/size.ts";
import { openClient, service } from "./parts.ts";

/** `prelude`: code that runs in the process first. */
const command = (flags: string, prelude = ""): Promise<{ readonly code: unknown; readonly output: string }> =>
  new Promise((resolve) => {
    const args = [`--import=data:text/javascript,${encodeURIComponent(prelude)}`, "simulate.ts", ...flags.split(" ")];
    execFile(process.execPath, args, { cwd: import.meta.dirname }, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? 0, output: stdout + stderr }),
    );
  });

describe("npm run simulate", () => {
  it.each(["service", "client"])("stops at a broken guarantee of the %s, and says how to replay it", async (part) => {
    const losesDeletes = `
      import { Table } from "${new URL("../scheduler/table.ts", import.meta.url)}";
      const { answer } = Table.prototype;
      let left = 10;
      Table.prototype.answer = function (call, ...rest) {
        return call.operation === "DeleteItem" && left-- > 0 ? {} : answer.call(this, call, ...rest);
      };`;
    const losesCommits = `
      import { Backend } from "${new URL("../client/backend.ts", import.meta.url)}";
      const { send } = Backend.prototype;
      Backend.prototype.send = function (request) {
        const isLost = request.includes("'committed'") && request.includes("\\0commit\\0");
        return send.call(this, isLost ? Buffer.from("Q\\0\\0\\0\\x1aabort; begin; commit;\\0") : request);
      };`;
    const { code, output } = await command(
      `--only ${part} --minutes 3 --seed 1`,
      part === "client" ? losesCommits : losesDeletes,
    );
    expect(output).toMatch(
      /seed (\d+) FAILED.*broken: guarantee.*#\d+ .*replay: npm run simulate -- --only \w+ --seed \1\n$/s,
    );
    expect(output).toContain(`--only ${part} --seed`);
    expect(code).toBe(1);
    for (const [file] of output.matchAll(/(?<=the whole history: ).+cairn-history-.+/g))
      await rm(dirname(file), { recursive: true });
  });

  it.each([
    ["--help", 0, "replays this run exactly"],
    ["--minutes 0", 2, "must be a number above 0"],
    ["--seed 1.5", 2, "must be a whole number"],
    ["--only both", 2, "Allowed choices are service, client"],
    ["--minute 1", 2, "Did you mean --minutes?"],
  ])("answers %s with exit code %i", async (flags, code, text) => {
    expect(await command(flags)).toEqual({ code, output: expect.stringContaining(text) });
  });
});

// These take whole runs, and find no bug of the product.
if (isFull)
  describe("npm run simulate, without an anomaly", () => {
    it("replays a seed exactly, after other runs and in another process", async () => {
      const client = await openClient();
      onTestFinished(() => client.close?.());
      const { code, output } = await command("--seed 3");
      for (const { name, run } of [service, client]) {
        const [first, other, second] = [await run(3), await run(4), await run(3)];
        expect(second).toEqual(first);
        expect(other.digest).not.toBe(first.digest);
        expect(output).toContain(`digest of the ${name}'s history: ${first.digest}`);
      }
      expect(code).toBe(0);
    });

    it.each([
      ["a log", "", "\n"],
      ["a terminal", "process.stdout.isTTY = true", "\r"],
    ])("shows its progress in %s", async (_, prelude, lineEnd) => {
      const { code, output } = await command("--only service --minutes 0.0001 --seed 1", prelude);
      expect(output).toContain(`calls, at seed 1${lineEnd}`);
      expect(output).toMatch(/\d {2}one-call work prepared\n.*no anomaly\n$/s);
      expect(code).toBe(0);
    });

    it.each([
      ["--seed 1", 0, "PostgreSQL is not installed, so the client is left out"],
      ["--only client", 2, "PostgreSQL is not installed: install it"],
    ])("answers %s without PostgreSQL with exit code %i", async (flags, code, text) => {
      const prelude = `delete process.env.POSTGRES_BIN; process.env.PATH = ${JSON.stringify(import.meta.dirname)}`;
      expect(await command(flags, prelude)).toEqual({ code, output: expect.stringContaining(text) });
    });
  });

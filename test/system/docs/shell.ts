import { spawn } from "node:child_process";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "vitest";
import { eventually } from "../../support/poll.ts";
import { isFull } from "../../support/suite/size.ts";
import { bundled } from "../cli/cairn.ts";

/** Outside a full run, spares a command of a page the two processes that `npm run` puts before it. */
export const withoutNpm = async (command: string): Promise<string> =>
  isFull
    ? command
    : command.replace("npm run -s cairn --", `npm_lifecycle_event=cairn "${process.execPath}" "${await bundled()}"`);

/** The operators' pages call an installed `cairn`. A clone has it as a script. */
export const inClone = (text: string): string => text.replaceAll(/^cairn /gm, "npm run -s cairn -- ");

/** A shell with job control in the repository's root, which behaves like a terminal. */
export interface Shell {
  /** Runs a command and returns its output. For a background command, waits until the output contains `until`. */
  type(command: string, until?: string): Promise<string>;
  /** Kills the shell and its background jobs. */
  end(): Promise<void>;
}

export async function startShell(env: Readonly<Record<string, string>>): Promise<Shell> {
  const folder = await mkdtemp(join(tmpdir(), "cairn-shell-"));
  const child = spawn("bash", ["--noprofile", "--norc"], {
    cwd: fileURLToPath(new URL("../../..", import.meta.url)),
    env: { ...process.env, ...env },
    stdio: ["pipe", "pipe", "ignore"],
  });
  const exited = new Promise<void>((resolve) => child.once("close", () => resolve()));
  let marks = "";
  child.stdout.on("data", (chunk: Buffer) => {
    marks += chunk.toString();
  });
  child.stdin.write("set -m\n");
  let typed = 0;
  return {
    async type(command, until) {
      typed += 1;
      const file = join(folder, String(typed));
      // Braces run the command in this shell, so variables and jobs are kept. A background job with the shell's own input could
      // make that non-blocking, and the shell would end.
      child.stdin.write(`{ ${command}\n} </dev/null >"${file}" 2>&1\necho "done:${typed}"\n`);
      return eventually(
        async () => {
          expect(marks).toContain(`done:${typed}\n`);
          const written = await readFile(file, "utf8");
          expect(written).toContain(until ?? "");
          return written;
        },
        { withinMs: 120_000 },
      );
    },
    async end() {
      child.stdin.end("for job in $(jobs -p); do kill -9 -- -$job; done\n");
      await exited;
      await rm(folder, { recursive: true, force: true });
    },
  };
}

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, onTestFinished } from "vitest";

export const repository: string = fileURLToPath(new URL("../../../", import.meta.url));

/** Only the users' projects need these, so the repository does not install them. */
export const jest = "jest@30.5.2";
export const newestNpm = "npm@12.2.3";
export const workerd = "workerd@1.20270101.1";
export const linters: readonly string[] = ["publint@0.3.25", "@arethetypeswrong/cli@0.18.6"];
export const frameworks: readonly string[] = [
  "express@5.3.0",
  "@types/express@5.0.6",
  "fastify@5.12.10",
  "next@16.5.3",
  "react@19.3.1",
  "react-dom@19.3.1",
];
export const pgInstrumentation = "@opentelemetry/instrumentation-pg@0.79.1";

/** A command that runs beside its test. */
export interface Started {
  /** What it has printed so far. */
  output(): string;
  signal(name: NodeJS.Signals): void;
  /** Its exit code. */
  readonly ended: Promise<number | null>;
}

/** A folder in which a user works. */
export class Project {
  readonly folder: string;
  /** Without what npm and vitest have added for this repository. */
  readonly env: NodeJS.ProcessEnv;

  constructor(folder: string) {
    this.folder = folder;
    mkdirSync(folder, { recursive: true });
    const added =
      /^(npm_(package|lifecycle|command|execpath|config_(local_prefix|loglevel))|VITEST|CAIRN_|NODE_(PATH|ENV|OPTIONS))/;
    const paths = (process.env.PATH ?? "").split(delimiter).filter((path) => !path.includes("node_modules"));
    this.env = {
      ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !added.test(name))),
      PATH: [dirname(process.execPath), ...paths].join(delimiter),
      NO_COLOR: "1",
    };
  }

  write(file: string, text: string): void {
    mkdirSync(dirname(join(this.folder, file)), { recursive: true });
    writeFileSync(join(this.folder, file), text);
  }

  /** Returns what the command prints. If it fails, the error has all of its output. */
  run(command: string, ...args: readonly string[]): Promise<string> {
    return new Promise((resolve, reject) => {
      execFile(command, args, { cwd: this.folder, env: this.env }, (error, stdout) =>
        error === null ? resolve(stdout) : reject(new Error(`${error.message}\n${stdout}`)),
      );
    });
  }

  /** Runs a command and its children until the test ends. */
  start(command: string, ...args: readonly string[]): Started {
    const child = spawn(command, args, { cwd: this.folder, env: this.env, detached: true });
    const ended = once(child, "close").then(([code]) => code);
    onTestFinished(async () => {
      const isRunning = child.exitCode === null && child.signalCode === null;
      if (child.pid !== undefined && isRunning) process.kill(-child.pid, "SIGKILL");
      await ended;
    });
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk: Buffer) => {
        output += chunk;
      });
    }
    return { output: () => output, signal: (name) => void child.kill(name), ended };
  }

  /** Runs lines as a user types them in a shell, until one fails. */
  type(...lines: readonly string[]): Promise<string> {
    return this.run("sh", "-ec", lines.join("\n"));
  }

  /** Runs the command of an installed package. */
  npx(...command: readonly string[]): Promise<string> {
    return this.run("npx", "--no", "--", ...command);
  }

  async install(...packages: readonly string[]): Promise<void> {
    this.write("package.json", "{}");
    await this.run("npm", "install", "--prefer-offline", "--no-audit", "--no-fund", ...packages);
  }

  /** Links packages of this repository, which is faster than installing them. */
  borrow(...names: readonly string[]): void {
    for (const name of names) {
      symlinkSync(join(repository, "node_modules", name), join(this.folder, "node_modules", name));
    }
  }

  /** Whether `import` and `require` give the same values, even where `require` can't load ES modules. */
  async hasOneCopyOf(name: string): Promise<boolean> {
    const script = `import("${name}").then((imported) => {
      for (const [key, value] of Object.entries(require("${name}"))) console.log(imported[key] === value);
    })`;
    return /^(true\n)+$/.test(await this.run("node", "--no-experimental-require-module", "--eval", script));
  }

  /** Returns the path of the tarball. */
  async pack(...args: readonly string[]): Promise<string> {
    return join(this.folder, (await this.run("npm", "pack", "--silent", ...args)).trim());
  }
}

/** A folder that is deleted after the tests of the file. */
export function useFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "cairn-packages-"));
  afterAll(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** A git repository with the files as they are now. Packages are built there, because other tests use our `dist/` folders. */
export async function copyRepository(folder: string): Promise<Project> {
  const copy = new Project(folder);
  await copy.run("git", "init");
  const files = await copy.run("git", `--work-tree=${repository}`, "ls-files", "-z", "--others", "--exclude-standard");
  for (const file of files.split("\0").filter(Boolean)) cpSync(join(repository, file), join(folder, file));
  await copy.run("git", "add", ".");
  const settings = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"];
  await copy.run("git", ...settings.flatMap((setting) => ["-c", setting]), "commit", "--quiet", "--message=Copy");
  symlinkSync(join(repository, "node_modules"), join(folder, "node_modules"));
  return copy;
}

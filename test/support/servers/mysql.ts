import { execFile, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { existsSync, statSync } from "node:fs";
import { cp, mkdir, mkdtemp, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { type Flavour, howToInstall, serverProgramOf } from "../needs/mysql.ts";
import { freePort } from "./free-port.ts";

export interface MysqlServer {
  readonly connection: {
    readonly host: string;
    readonly port: number;
    readonly user: string;
    readonly database: string;
  };
  readonly url: string;
  /** Sends `kill -9`, and keeps the data. */
  kill(): Promise<void>;
  /** Kills the server if it runs, and starts it on the same port and data. */
  restart(): Promise<void>;
  /** Also deletes its data. */
  stop(): Promise<void>;
}

/** Both servers refuse to run as root, unless they are told to. */
const common = ["--no-defaults", ...(process.getuid?.() === 0 ? ["--user=root"] : []), "--innodb-buffer-pool-size=64M"];

const flagsOf: Record<Flavour, readonly string[]> = {
  // Without its configuration files, Debian's MariaDB would use latin1.
  mariadb: [...common, "--innodb-log-file-size=16M", "--character-set-server=utf8mb4", "--key-buffer-size=1M"],
  mysql: [...common, "--innodb-redo-log-capacity=32M", "--mysqlx=OFF", "--performance-schema=OFF"],
};

/**
 * Ends the server and deletes its data when this process ends, however that happens: then the pipe to this shell closes. A line on
 * the pipe keeps the data.
 */
const guard = `"$@" </dev/null &
exec 2>&-
read -r keep
kill -KILL $!
wait
[ -n "$keep" ] || rm -rf "$PWD"`;

/** Starts the installed MariaDB or MySQL with temporary data. `settings` are those of `my.cnf`, such as `wait_timeout=5`. */
export async function startMysql(flavour: Flavour, ...settings: readonly string[]): Promise<MysqlServer> {
  const program = serverProgramOf(flavour);
  if (program === undefined) throw new Error(`${flavour} is not installed: ${howToInstall[flavour]}`);
  const template = await templateOf(flavour, program);
  const folder = await mkdtemp(join(tmpdir(), `cairn-${flavour}-`));
  await cp(template, join(folder, "data"), { recursive: true });
  await writeFile(join(folder, "init.sql"), "CREATE DATABASE IF NOT EXISTS app;\n");
  const port = await freePort();
  const command = [
    program,
    ...flagsOf[flavour],
    ...[
      `datadir=${folder}/data`,
      `tmpdir=${folder}`,
      `socket=${folder}/socket`,
      `init-file=${folder}/init.sql`,
      "bind-address=127.0.0.1",
      `port=${port}`,
      "max-connections=200",
      ...settings,
    ].map((setting) => `--${setting}`),
  ];
  const deleteData = (): Promise<void> => rm(folder, { recursive: true, force: true });
  let kill = await run(command, folder).catch(async (error: unknown) => {
    await deleteData();
    throw error;
  });
  return {
    connection: { host: "127.0.0.1", port, user: "root", database: "app" },
    url: `mysql://root@127.0.0.1:${port}/app`,
    kill: () => kill(),
    async restart() {
      await kill();
      kill = await run(command, folder);
    },
    stop: () => kill().then(deleteData),
  };
}

/** Resolves when the server accepts connections, with a function that kills it. */
async function run(command: readonly string[], folder: string): Promise<() => Promise<void>> {
  const server = spawn("/bin/sh", ["-c", guard, "cairn-mysql", ...command], {
    cwd: folder,
    detached: true,
    stdio: ["pipe", "ignore", "pipe"],
  });
  const ended = once(server, "exit");
  const kill = async (): Promise<void> => {
    if (server.stdin.writable) server.stdin.end("keep\n");
    await ended;
  };
  let output = "";
  const isReady = await new Promise<boolean>((resolve) => {
    server.stderr.on("close", () => resolve(false));
    server.stderr.on("data", (chunk) => {
      output = (output + chunk).slice(-4_000);
      if (output.includes("ready for connections")) resolve(true);
    });
  });
  if (isReady) return kill;
  await kill();
  throw new Error(`${command[0]} did not start: ${output}`);
}

const cache = fileURLToPath(new URL("../../../node_modules/.cache/mysql-data/", import.meta.url));

/** An empty data folder to copy, because initializing one takes several seconds. */
async function templateOf(flavour: Flavour, program: string): Promise<string> {
  const [initializer, ...flags] =
    flavour === "mysql"
      ? [program, ...flagsOf.mysql, "--initialize-insecure", "--skip-log-bin"]
      : ["mariadb-install-db", ...flagsOf.mariadb, "--auth-root-authentication-method=normal", "--skip-test-db"];
  const version = JSON.stringify([program, statSync(program).mtimeMs, userInfo().uid, flags]);
  const template = join(cache, `${flavour}-${createHash("sha256").update(version).digest("hex").slice(0, 12)}`);
  if (existsSync(template)) return template;
  await mkdir(cache, { recursive: true });
  const draft = await mkdtemp(`${template}-`);
  try {
    const data = join(draft, "data");
    // A server that starts deletes the temporary tables in its `tmpdir`, also those of another server.
    await promisify(execFile)(initializer, [...flags, `--datadir=${data}`, `--tmpdir=${draft}`]);
    await rename(data, template);
  } catch (error) {
    // Another test file may have been faster.
    if (!existsSync(template)) throw error;
  } finally {
    await rm(draft, { recursive: true, force: true });
  }
  return template;
}

/** Starts Cairn, the warehouse and the shop as the guide does, kills them, restores Cairn, and reads what they have stored. */
import { type ChildProcess, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { freePort } from "../../test/support/servers/free-port.ts";
import { withoutSettings } from "../../test/support/servers/shell-settings.ts";
import { type Database, type Server, startDatabase } from "./databases.ts";
import type { Contents, Parcel } from "./proof.ts";
import type { Python } from "./python.ts";

export interface Victim {
  readonly name: string;
  /** Sends `kill -9`, and resolves when it runs again. */
  kill(): Promise<void>;
}

export interface Processes {
  readonly shopUrl: string;
  readonly victims: readonly Victim[];
  /** Adds a backup of Cairn's store to those that its restore chooses from. */
  backUp(): Promise<void>;
  read(): Promise<Contents>;
  /** The end of what each program has printed. */
  output(): string;
  stop(): Promise<void>;
}

interface Program extends Victim {
  output(): string;
  run(): Promise<void>;
  stop(): Promise<void>;
}

const root = join(import.meta.dirname, "../..");
const cli = join(root, "cli/cairn.ts");

/** `onCrash` is called if a program ends without having been killed. */
export async function startProcesses(
  server: Server,
  python: Python,
  onCrash: (error: Error) => never,
): Promise<Processes> {
  const folder = mkdtempSync(join(tmpdir(), "cairn-services-"));
  const data = join(folder, "data");
  const children = new Set<ChildProcess>();
  process.once("exit", () => {
    for (const child of children) child.kill("SIGKILL");
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  });
  const shopDatabase = await startDatabase("postgres");
  const warehouseDatabase = await startDatabase(server);
  const cairnPort = String(await freePort());
  const env = {
    ...withoutSettings(process.env),
    CAIRN_URL: `http://127.0.0.1:${cairnPort}`,
    SHOP_PORT: String(await freePort()),
    SHOP_DATABASE: shopDatabase.url,
    WAREHOUSE_DATABASE: warehouseDatabase.url.replace(/^\w+/, python.scheme),
    // The clone's own package needs no installation.
    PYTHONPATH: join(root, "python"),
    // A worker that is killed leaves a temporary file behind.
    TMPDIR: folder,
  };

  /** Resolves when the program has printed `ready`. */
  async function start(name: string, program: string, args: readonly string[], ready: string): Promise<Program> {
    let child: ChildProcess;
    let output = "";
    const run = () =>
      new Promise<void>((resolve) => {
        output = "";
        // In a group of its own, it gets no Ctrl-C, which would look like a crash.
        child = spawn(program, args, { cwd: import.meta.dirname, env, detached: true });
        children.add(child);
        for (const stream of [child.stdout, child.stderr]) {
          stream?.on("data", (chunk) => {
            if ((output + chunk).includes(ready)) resolve();
            output = (output + chunk).slice(-2_000);
          });
        }
        child.once("close", () => children.has(child) && onCrash(new Error(`${name} has ended:\n${output}`)));
      });
    const stop = async (): Promise<void> => {
      children.delete(child);
      child.kill("SIGKILL");
      await once(child, "close");
    };
    await run();
    return { name, kill: () => stop().then(run), output: () => `${name} has printed:\n${output}`, run, stop };
  }

  /** Runs a command of `cairn` to its end. */
  async function cairn(...args: readonly string[]): Promise<void> {
    const child = spawn(process.execPath, [cli, ...args], { env, detached: true });
    children.add(child);
    const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
    children.delete(child);
    if (code !== 0) throw new Error(`cairn ${args[0]} has failed:\n${out}${err}`);
  }

  const command = [cli, "start", "--port", cairnPort, "--data", data, "--relay", env.WAREHOUSE_DATABASE];
  const service = await start("Cairn", process.execPath, command, "Cairn relays from");
  const programs = [
    service,
    await start("the warehouse", python.program, ["-B", "-m", "cairn", "warehouse:app"], "the worker handles"),
    // The condition makes "cairn-server" its sources in this repository, which need no build.
    await start("the shop", process.execPath, ["--conditions=cairn-source", "shop.ts"], "the shop is open"),
  ];
  const databases = [env.SHOP_DATABASE, env.WAREHOUSE_DATABASE];

  const backups: string[] = [];
  /** The shop and the warehouse keep running during the restore. */
  async function restore(): Promise<void> {
    await service.stop();
    rmSync(data, { recursive: true });
    await cairn("restore", String(backups[randomInt(backups.length)]), "--data", data);
    await cairn("reconcile", "--data", data, ...databases.flatMap((url) => ["--from", url]));
    await service.run();
  }

  return {
    shopUrl: `http://127.0.0.1:${env.SHOP_PORT}`,
    victims: [
      ...programs,
      { name: "the shop's database", kill: shopDatabase.kill },
      { name: "the warehouse's database", kill: warehouseDatabase.kill },
      { name: "Cairn, with its data: an old backup is restored", kill: restore },
    ],
    async backUp() {
      const file = join(folder, `backup-${backups.length}.sqlite`);
      await cairn("backup", file, "--data", data);
      backups.push(file);
    },
    read: () => read(env.CAIRN_URL, shopDatabase, warehouseDatabase),
    output: () => programs.map((program) => program.output()).join("\n"),
    async stop() {
      await Promise.all(programs.map((program) => program.stop()));
      await Promise.all([shopDatabase.stop(), warehouseDatabase.stop()]);
    },
  };
}

async function read(cairnUrl: string, shop: Database, warehouse: Database): Promise<Contents> {
  const get = async <T>(path: string): Promise<T> => {
    const response = await fetch(cairnUrl + path);
    if (!response.ok) throw new Error(`${path} was answered ${response.status}`);
    return (await response.json()) as T;
  };
  const prepared = async () => (await get<{ branches: unknown[] }>("/dtx?state=prepared")).branches.length;
  const jobsOn = async (queue: string) => {
    const { stats } = await get<{ stats: Record<"available" | "leased" | "held", string> }>(`/queues/${queue}`);
    return Number(stats.available) + Number(stats.leased) + Number(stats.held);
  };
  const outbox = warehouse.url.startsWith("postgres") ? "cairn.cairn_outbox" : "cairn_outbox";
  // These reads are no snapshot. They follow the way of an order, so a job that moves on between them is seen at a later place.
  const unfinished =
    (await shop.rows("select 1 from cairn.cairn_outbox")).length +
    (await prepared()) +
    (await jobsOn("picks")) +
    (await warehouse.rows(`select 1 from ${outbox}`)).length +
    (await prepared()) +
    (await jobsOn("shipped"));
  return {
    unfinished,
    shipments: await shop.rows<Parcel>('select order_id as "order", parcel_id as parcel from shipments'),
    parcels: await warehouse.rows<Parcel>('select order_id as "order", id as parcel from parcels'),
    orders: (await shop.rows<{ id: number }>("select id from orders")).map(({ id }) => id),
  };
}

/** Servers whose data a test can copy, restart and upgrade, and a shop that mails. */
import { execFile } from "node:child_process";
import { realpathSync } from "node:fs";
import { rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { expect, onTestFinished, vi } from "vitest";
import { type OpenOptions, openCairn } from "../../../local/index.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { newFolder, runGuarded } from "../../support/servers/postgres.ts";
import { callCairn } from "../cli/cairn.ts";

const run = promisify(execFile);
const asServer = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {};

/** Only `initdb` and `postgres` may be on the PATH, as links. */
export const BIN: string =
  process.env.POSTGRES_BIN || dirname(realpathSync((await run("sh", ["-c", "command -v initdb"])).stdout.trim()));

export const BOTH_COMMANDS =
  /`cairn database resume --database URL`.*`cairn database adopt --delete-jobs --database URL`/s;

/** Gives this name, or none, to all that starts from now on. Under Vitest, the name would be `test`. */
export function runAs(name: string | undefined): void {
  vi.stubEnv("NODE_ENV", "production");
  vi.stubEnv("CAIRN_ENVIRONMENT", name);
  onTestFinished(() => void vi.unstubAllEnvs());
}

export interface Kind {
  readonly name: "production" | undefined;
  /** That of its staging system. */
  readonly other: "staging" | undefined;
  readonly waiting: readonly string[];
}

/** Productions with and without a name, each with an empty and with a busy queue. */
export const KINDS: readonly Kind[] = [[], ["for Ann"]].flatMap((waiting) => [
  { name: undefined, other: undefined, waiting },
  { name: "production", other: "staging", waiting },
]);

export const at = (url: string, change: Partial<Pick<URL, "hostname" | "port" | "pathname">>): string =>
  Object.assign(new URL(url), change).href;

/** Copies a database into an existing one. `options` are those of pg_dump. */
export const dumpInto = (from: string, to: string, ...options: readonly string[]): Promise<unknown> =>
  run("sh", [
    "-c",
    'bin=$1 from=$2 to=$3; shift 3; "$bin"/pg_dump -Fc "$@" "$from" | "$bin"/pg_restore --clean --if-exists --exit-on-error -d "$to"',
    ...["dump", BIN, from, to, ...options],
  ]);

/** A folder for the data of several servers, until the test ends. */
export async function newMachine() {
  const folder = await newFolder();
  const stops: (() => Promise<void>)[] = [];
  onTestFinished(async () => {
    await Promise.all(stops.map((stop) => stop()));
    await rm(folder, { recursive: true });
  });
  const exec = (program: string, ...args: readonly string[]) =>
    run(program, args, { cwd: folder, env: { ...process.env, LC_ALL: "C" }, ...asServer });
  return {
    exec,
    create: (data: string, bin = BIN, ...more: readonly string[]) =>
      exec(join(bin, "initdb"), ...`-D ${data} -U postgres -A trust -E UTF8 --locale=C --no-sync`.split(" "), ...more),
    /** It listens at 127.0.0.1 and 127.0.0.2. */
    async start(data: string, { bin = BIN, port = 0 } = {}) {
      port ||= await freePort();
      const guard = '"$@" </dev/null & exec 2>&-; read -r _; kill -INT $!; wait';
      const command = [
        join(bin, "postgres"),
        "-D",
        data,
        "-p",
        `${port}`,
        "-h",
        "127.0.0.1,127.0.0.2",
        "-k",
        "",
        "-c",
        "wal_level=logical",
      ];
      const stop = await runGuarded("PostgreSQL", folder, [guard, "guard", ...command], /ready to accept/);
      stops.push(stop);
      return { port, url: `postgres://postgres@127.0.0.1:${port}/postgres`, stop };
    },
  };
}

export async function openShop(url: string, options: OpenOptions = {}) {
  const pool = new pg.Pool({ connectionString: url }).on("error", () => {});
  /** What it has logged or reported. */
  const said: string[] = [];
  const onError = (error: unknown) => void said.push(String(error));
  const { cairn, db } = await openCairn(pool, { log: (line) => void said.push(line), onError, ...options }).catch(
    async (error) => {
      await pool.end();
      throw error;
    },
  );
  let stopping: Promise<void> | undefined;
  const stop = () => {
    // On a copy, the stop reports the rows that wait.
    stopping ??= cairn
      .stop({ withinMs: 1_000 })
      .catch(onError)
      .then(() => pool.end());
    return stopping;
  };
  onTestFinished(stop);
  const mails = await cairn.queue<string>("mails").declare();
  const mailed: string[] = [];
  return {
    ...{ cairn, db, pool, mails, said, mailed, stop },
    send: (body: string) => db.transaction((tx) => tx.send(mails, body)),
    work: () => db.consume(mails, ({ body }) => void mailed.push(body), { onError }),
    waiting: async () => (await Array.fromAsync(mails.messages())).map(({ body }) => body),
  };
}

/** Runs the shop until Cairn has these mails. */
export async function leaveMails(url: string, bodies: readonly string[], options: OpenOptions = {}): Promise<void> {
  const shop = await openShop(url, options);
  for (const body of bodies) await shop.send(body);
  await shop.db.flush();
  await shop.db.recover();
  await shop.stop();
}

/** Runs the shop, which must send the waiting mails and a new one, and say nothing of a copy. */
export async function expectWork(url: string, waiting: readonly string[], options: OpenOptions = {}): Promise<void> {
  const shop = await openShop(url, options);
  await shop.send("new");
  await shop.db.flush();
  shop.work();
  await expect.poll(() => shop.mailed.toSorted()).toEqual([...waiting, "new"].sort());
  await expect.poll(shop.waiting).toEqual([]);
  await shop.stop();
  expect(shop.said.join("\n")).not.toMatch(/copy|held/);
}

/** Runs the shop, whose sends must commit, and stay in the outbox. */
export async function expectHeld(url: string, options: OpenOptions = {}): Promise<void> {
  const shop = await openShop(url, { retryForMs: 0, ...options });
  const before = await shop.waiting();
  shop.work();
  await shop.send("from the copy");
  await expect(shop.db.flush()).rejects.toThrow(BOTH_COMMANDS);
  await expect(shop.mails.send("plain")).rejects.toThrow(BOTH_COMMANDS);
  await expect.poll(() => shop.said.join("\n")).toMatch(/CairnError.*cairn database resume/);
  expect((await shop.db.outbox()).waiting).toBeGreaterThan(0);
  expect([shop.mailed, await shop.waiting()]).toEqual([[], before]);
  await shop.stop();
}

export const say = (verb: "resume" | "adopt", url: string, ...more: readonly string[]) =>
  callCairn(["database", verb, "--database", url, ...more]);

export const adopt = (url: string, ...more: readonly string[]) => say("adopt", url, "--delete-jobs", ...more);

export const SUCCESS = { code: 0, err: "" };

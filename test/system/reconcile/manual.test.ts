// tags: nightly not-on-postgres-store not-on-dynamodb
/** Runs the commands of `docs/operations/backups.md` for each store, except those of systemd and AWS. */
import { execFile } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { blocks, page, section } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";
import { bundled, compileCache, runCairn } from "../cli/cairn.ts";
import { newFolder } from "../disk/rig.ts";
import { newName, onPostgres, openSite, type StoreKind } from "./site.ts";

const postgres = usePostgres();

const commandsOf = (heading: string): readonly string[] =>
  blocks(section(page("docs/operations/backups.md"), heading))
    .filter(({ language }) => language === "console" || language === "sh")
    .flatMap(({ lines }) => lines.join("\n").split(/(?<!\\)\n/))
    .filter((line) => !/^(systemctl|aws|npx) /.test(line))
    .map((line) => line.replace("runuser -u cairn -- ", ""));

/** A shop that sends jobs, and a bank that books them. */
async function begin(kind: StoreKind) {
  const site = await openSite(kind, postgres);
  const shop = await onPostgres(site, postgres, { outbox: true, schema: "cairn" });
  const bank = await onPostgres(site, postgres);
  const folder = newFolder();
  await bank.query("create table booked (job text)");
  await site.cairn.queue("jobs").declare();
  const send = (job: string) => shop.db.transaction((tx) => tx.send("jobs", job)).then(() => shop.db.flush());
  const book = async (count: number): Promise<string> => {
    const booked = async () => (await bank.query("select job from booked order by job")).map(({ job }) => job);
    const consumer = bank.db.consume("jobs", ({ body }, tx) => tx.query("insert into booked values ($1)", [body]), {
      waitSeconds: 1,
    });
    await expect.poll(async () => (await booked()).length).toBeGreaterThanOrEqual(count);
    await consumer.stop();
    return (await booked()).join(" ");
  };
  writeFileSync(join(folder, "cairn"), `exec "${process.execPath}" "${await bundled()}" "$@"\n`, { mode: 0o700 });
  const run = async (commands: readonly string[], names: Record<string, string>, more = {}): Promise<void> => {
    const script = Object.entries(names).reduce((text, [its, own]) => text.replaceAll(its, own), commands.join("\n"));
    const PATH = [".", process.env.POSTGRES_BIN, process.env.PATH].join(":");
    const env = { ...process.env, ...compileCache, ...postgres.env, PATH, SHOP: shop.url, BANK: bank.url, ...more };
    await promisify(execFile)("sh", ["-ec", script], { cwd: folder, env });
  };
  /** After the backup, the job `a` is handled, and the job `b` is sent. */
  const goOn = async (): Promise<void> => {
    await book(1);
    await send("b");
    await site.kill();
  };
  const check = async (): Promise<void> => {
    await site.start();
    await send("c");
    expect(await book(3)).toBe("a b c");
  };
  await send("a");
  return { site, folder, run, goOn, check };
}

const DATA = { "/var/lib/cairn/data": '"$DATA"' };

it("restores SQLite", async () => {
  const { site, folder, run, goOn, check } = await begin("sqlite");
  const env = { DATA: site.flags()[1], BACKUP: join(folder, "backup") };
  await site.succeeds("backup", env.BACKUP, ...site.flags());
  await goOn();
  await run(commandsOf("Restore SQLite"), DATA, env);
  await check();
});

it("fills a new store after its folder was deleted", async () => {
  const { site, run, goOn, check } = await begin("sqlite");
  const env = { DATA: String(site.flags()[1]) };
  const fill = () => run(commandsOf("Fill a new store after a total loss"), DATA, env);
  await goOn();
  rmSync(env.DATA, { recursive: true });
  await expect(fill()).rejects.toMatchObject({ code: 2, stdout: expect.stringContaining("The queue jobs is missing") });
  await site.start();
  await site.cairn.queue("jobs").declare();
  await site.kill();
  await fill();
  await check();
});

it("restores PostgreSQL", async () => {
  const { site, run, goOn, check } = await begin("postgres");
  const commands = commandsOf("Back up and restore PostgreSQL");
  const restoring = commands.findIndex((line) => line.startsWith("createdb"));
  const name = newName();
  const STORE = Object.assign(new URL(postgres.url), { pathname: `/${name}` }).href;
  await run(commands.slice(0, restoring), { ".dump shop": `.dump ${site.flags()[1]}` });
  await goOn();
  await run(commands.slice(restoring), { "=OWNER": `=${postgres.env.PGUSER}`, restored: name }, { STORE });
  site.moveTo({ database: STORE });
  await check();
});

it("copies a database for staging", async () => {
  const { site, run, goOn, check } = await begin("postgres");
  const name = newName();
  const STAGING = Object.assign(new URL(postgres.url), { pathname: `/${name}` }).href;
  await run(commandsOf("Back up and restore PostgreSQL").slice(0, 1), { ".dump shop": `.dump ${site.flags()[1]}` });
  await run(
    commandsOf("Copy a database for staging"),
    { "=OWNER": `=${postgres.env.PGUSER}`, staging: name },
    { STAGING },
  );
  expect(await runCairn(["queues", "--json", "--database", STAGING], { CAIRN_ENVIRONMENT: name })).toMatchObject({
    code: 0,
    out: expect.not.stringContaining("jobs"),
  });
  await goOn();
  await check();
});

it("restores DynamoDB", async () => {
  const { site, run, goOn, check } = await begin("dynamodb");
  const backup = await site.backUp();
  await goOn();
  await site.lose();
  await backup.restore({ onlyCopies: true });
  const names = {
    "--table restored": site.flags().join(" "),
    "2025-11-30T09:30:00Z": new Date(backup.atMs).toISOString(),
  };
  await run(commandsOf("Restore DynamoDB"), names);
  await check();
});

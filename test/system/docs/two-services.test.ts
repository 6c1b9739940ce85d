// tags: nightly needs-pythons
/** Follows docs/guides/two-services.md from top to bottom. Other tests install the two packages, so this one only links them. */
import { mkdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import pg from "pg";
import { describe, expect, it, onTestFinished } from "vitest";
import { blocks, page, section, tableRows } from "../../../scripts/docs/markdown.ts";
import { useMysql } from "../../support/mysql.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { programOf } from "../../support/needs/python.ts";
import { usePostgres } from "../../support/postgres.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { bundled } from "../cli/cairn.ts";
import { LONG } from "../cli/relay.ts";
import { useProject } from "./programs.ts";
import { startShell } from "./shell.ts";
import { stepsOf } from "./steps.ts";

const guide = page("docs/guides/two-services.md");

const codeIn = (text: string, language: string): readonly string[] =>
  blocks(text).flatMap((block) => (block.language === language ? `${block.lines.join("\n")}\n` : []));

const [shop = ""] = codeIn(guide, "ts");
const [warehouse = ""] = codeIn(guide, "python");

it("the guide has the programs of the example, and each fits on one screen", () => {
  expect([shop, warehouse]).toEqual([page("examples/services/shop.ts"), page("examples/services/warehouse.py")]);
  for (const code of [shop, warehouse]) expect(code.split("\n").length).toBeLessThan(50);
});

describe.each(flavours)("on %s", (flavour) => {
  const postgres = usePostgres();
  const mysql = useMysql(flavour);
  const project = useProject();

  it("the guide's statements, programs and commands give what it says", async () => {
    const [ofPostgres = "", ofMysql = "", query = ""] = codeIn(guide, "sql");
    for (const statement of ofPostgres.trim().split("\n")) await postgres.pool.query(statement);
    // MariaDB's installer creates this user, whom a login from this machine prefers to one of any host.
    await mysql.pool.query("create user if not exists ''@localhost");
    for (const statement of ofMysql.trim().split("\n")) await mysql.pool.query(statement);
    await install(project);
    const ports: Record<string, unknown> = {
      8080: await freePort(),
      3000: await freePort(),
      5432: postgres.env.PGPORT,
      3306: mysql.server.connection.port,
    };
    const shell = await startShell({
      PATH: [join(project, "node_modules/.bin"), process.env.PATH].join(delimiter),
      PYTHONPATH: join(import.meta.dirname, "../../../python"),
      NODE_OPTIONS: "--conditions=cairn-source",
    });
    onTestFinished(shell.end);
    await shell.type(`cd "${project}"`);
    const pool = new pg.Pool({ connectionString: postgres.url.replace(/postgres$/, "shop") });
    onTestFinished(() => pool.end());
    const shipments = async () => (await pool.query(query)).rows.map((row) => Object.values(row).map(String));

    for (const [, heading = ""] of guide.slice(0, guide.indexOf("## Why")).matchAll(/^## (.+)/gm)) {
      const text = section(guide, heading);
      const [, ready] = /Wait until it prints `(.+?)`/.exec(text) ?? [];
      for (const { command, says = "" } of stepsOf(text, (command) => command.startsWith("curl"))) {
        const here = command.replaceAll(/\b\d{4}\b/g, (port) => String(ports[port]));
        expect(await shell.type(here, ready), command).toContain(says);
      }
      const [, ...rows] = tableRows(text);
      if (rows.length > 0) await expect.poll(shipments, LONG).toEqual(rows);
    }

    expect((await mysql.pool.query("select order_id, item from warehouse.parcels order by id"))[0]).toEqual([
      { order_id: 1, item: "tea" },
      { order_id: 2, item: "coffee" },
    ]);
    await pool.query("select jobs, sent from cairn.cairn_transactions");
    await mysql.pool.query("select jobs, sent from warehouse.cairn_transactions");
  });
});

async function install(project: string): Promise<void> {
  const files = { "package.json": '{ "type": "module" }', "shop.ts": shop, "warehouse.py": warehouse };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(project, name), text);
  const commands = {
    cairn: `"${process.execPath}" "${await bundled()}"`,
    "cairn-worker": `"${programOf("newest")}" -B -m cairn`,
  };
  mkdirSync(join(project, "node_modules/.bin"));
  for (const [name, command] of Object.entries(commands)) {
    writeFileSync(join(project, "node_modules/.bin", name), `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 });
  }
}

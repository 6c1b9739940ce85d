// tags: nightly
/** The examples for MySQL. `../../examples.test.ts` checks the types of those in docstrings. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import driver from "mysql2/promise";
import { beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../../client/src/index.ts";
import { Transactions } from "../../../../client/src/mysql.ts";
import { blocks, page } from "../../../../scripts/docs/markdown.ts";
import { useMysql } from "../../../support/mysql.ts";
import { flavours } from "../../../support/needs/mysql.ts";
import { useService } from "../../../support/service.ts";
import { useExamples } from "../../examples.ts";

const examples = useExamples().examples.filter(({ needsMysql }) => needsMysql);

// They would do the same on the other server. Managed servers often refuse a table without a primary key.
describe.each(flavours.slice(-1))("%s", (flavour) => {
  const service = useService();
  const mysql = useMysql(flavour, flavour === "mysql" ? "sql-require-primary-key" : "innodb-force-primary-key");

  beforeAll(async () => {
    vi.stubEnv("CAIRN_URL", service.baseUrl);
    vi.stubEnv("MYSQL_URL", mysql.server.url);
    await new Cairn().queue("payments").declare();
    await mysql.pool.query("create table orders (id serial primary key, item text)");
  });

  it.each(examples)("the example of $name runs", async ({ file }) => {
    onTestFinished(() => void vi.restoreAllMocks());
    const report = vi.spyOn(console, "error");
    const pools = vi.spyOn(driver, "createPool").mock.results;
    const databases = vi.spyOn(Transactions.prototype, "start").mock.contexts as Transactions[];
    await import(file);
    await Promise.all(databases.map((db) => db.stop()));
    await Promise.all(pools.map(({ value }) => value.end()));

    expect(databases).toHaveLength(1);
    expect(report).not.toHaveBeenCalled();
  });

  it("each example of docs/guides/mysql.md prints what is below it, and ends on its own", async () => {
    expect.hasAssertions();
    const all = blocks(page("docs/guides/mysql.md"));
    for (const [i, { lines }] of all.entries()) {
      if (!lines[0]?.startsWith("import ")) continue;
      const flags = ["--conditions=cairn-source", "--input-type=module-typescript", "--eval", lines.join("\n")];
      const output = await promisify(execFile)(process.execPath, flags);

      expect(output).toEqual({ stdout: `${all[i + 1]?.lines.join("\n")}\n`, stderr: "" });
    }

    const program = `
      import { Cairn } from "cairn-server/client";
      import { withMysql } from "cairn-server/client/mysql";
      import knex from "knex";
      import mysql from "mysql2/promise";
      const [cairn, pool] = [new Cairn(), mysql.createPool(process.env.MYSQL_URL)];
      const orm = knex({ client: "mysql2", connection: process.env.MYSQL_URL });
      const db = await withMysql(cairn, pool);
      ${all.map(({ lines }) => lines.join("\n")).find((code) => code.includes("db.within(trx)"))}
      await cairn.stop();
      await Promise.all([pool.end(), orm.destroy()]);`;
    await promisify(execFile)(process.execPath, [
      "--conditions=cairn-source",
      "--input-type=module",
      "--eval",
      program,
    ]);
    expect(await new Cairn().queue("sales").stats()).toMatchObject({ available: 1 });
  });
});

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { beforeAll, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";
import { useOwnService } from "./own-service.ts";

const service = useOwnService();
const postgres = usePostgres();
beforeAll(async () => {
  await postgres.pool.query("create table orders (item text)");
  await new Cairn({ url: service.baseUrl }).queue("payments").create();
});

const examples = ["docs/guides/transactions.md", "docs/guides/outbox.md"].flatMap((path) =>
  blocks(page(path))
    // `test/client/schema.test.ts` runs the SQL that moves the tables.
    .filter(({ language, lines }) => /^(js|sql)$/.test(language) && lines[0] !== "begin;")
    .map(({ language, lines }) => ({ path, language, code: lines.join("\n") })),
);

it.each(examples)("example %# sends one message, and ends on its own: $path", async ({ language, code }) => {
  if (language === "sql") {
    await using _ = await withPostgres(new Cairn({ url: service.baseUrl }), postgres.pool, {
      schema: "cairn",
      outbox: true,
    });
    await postgres.pool.query(code);
  } else {
    const flags = ["--conditions=cairn-source", "--input-type=module", "--eval", code];
    const env = { ...process.env, ...postgres.env, CAIRN_URL: service.baseUrl };
    expect(await promisify(execFile)(process.execPath, flags, { env })).toEqual({ stdout: "", stderr: "" });
  }

  const { body } = await service.client.acquire("payments", { maxMessages: 2, settle: "none" });
  expect(body).toMatchObject({ deliveries: [{ contentType: "application/json" }] });
});

it("stop() reports nothing if it meets the first recovery, and a hand-over takes longer than outboxWaitMs", async () => {
  const errors: unknown[] = [];
  const options = { schema: "cairn", outbox: true, outboxWaitMs: 1, onError: (error: unknown) => errors.push(error) };
  await (await withPostgres(new Cairn({ url: service.baseUrl }), postgres.pool, options)).stop();

  expect(errors).toEqual([]);
});

// tags: nightly
import { execFile } from "node:child_process";
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { secret } from "../../api/push/support.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startService } from "../../support/servers/service.ts";

const postgres = usePostgres();

/** Serves the routes as Next.js would, sends a job to each, and ends when both queues are empty. */
const host = `
  import { once } from "node:events";
  import { createServer } from "node:http";
  import { setTimeout as sleep } from "node:timers/promises";
  import { Cairn } from "cairn-server/client";
  import { jobs } from "./lib/jobs.ts";
  const server = createServer(async (body, response) => {
    const { url, method, headers } = body;
    const { POST } = await import("./app" + url + "/route.ts");
    const answer = await POST(new Request(process.env.SHOP_URL + url, { method, headers, body, duplex: "half" }));
    response.writeHead(answer.status).end(await answer.text());
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  process.env.SHOP_URL = "http://127.0.0.1:" + server.address().port;
  await import("./declare.mts");
  await import("./declare.mts?again");
  for (const name of ["payments", "recovery"]) {
    await (await jobs()).db.transaction((tx) => tx.send(name, { order: 7 }));
    const isEmpty = ({ available, leased, held }) => available + leased + held === 0;
    while (!isEmpty(await new Cairn().queue(name).stats())) await sleep(50);
  }
  process.exit();`;

it("the files of the route in push.md handle a job and a recovery, with cairn start", async () => {
  // Inside the repository, where the package's name leads to its sources.
  mkdirSync(".cache", { recursive: true });
  const cwd = mkdtempSync(".cache/routes-");
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  for (const { lines } of blocks(page("docs/guides/push.md")).filter(({ lines }) => lines[0]?.startsWith("// "))) {
    const file = join(cwd, lines[0]?.split(/[ ,]/)[1] ?? "");
    mkdirSync(dirname(file), { recursive: true });
    // Unlike Next.js, Node needs the extension.
    appendFileSync(file, `${lines.join("\n").replace("../lib/jobs", "$&.ts")}\n`);
  }
  await postgres.pool.query("create table payments (order_id int)");
  const service = await startService({ env: { CAIRN_SECRET_SHOP: secret } });
  onTestFinished(async () => void (await service.stop()));
  const env = {
    VERCEL_REGION: "fra1",
    DATABASE_URL: postgres.url,
    CAIRN_URL: service.baseUrl,
    CAIRN_SECRET_SHOP: secret,
  };
  const flags = ["--conditions=cairn-source", "--input-type=module", "--eval", host];

  expect(await promisify(execFile)(process.execPath, flags, { cwd, env, timeout: 120_000 })).toEqual({
    stdout: "",
    stderr: "",
  });
  expect((await postgres.pool.query("table payments")).rows).toEqual([{ order_id: 7 }]);
});

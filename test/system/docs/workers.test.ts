// tags: nightly
/** The manual's code for Cloudflare Workers, on their real runtime. Only this test installs it. */
import { isBuiltin } from "node:module";
import { join } from "node:path";
import { build, type Plugin } from "esbuild";
import { beforeAll, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { secret, startOrders } from "../../api/push/support.ts";
import { usePostgres } from "../../support/postgres.ts";
import { Project, repository, useFolder, workerd } from "../packages/project.ts";

const postgres = usePostgres();
const project = new Project(useFolder());

const [sending, handling] = blocks(page("docs/guides/serverless.md"))
  .map(({ lines }) => lines.join("\n"))
  .filter((code) => code.includes("waitUntil(db.stop()"));

/** The path chooses the kind of handler. */
const worker = `
  import { Cairn, Reject, reportProgress, routeHandler } from "cairn-client";
  import { withPostgres } from "cairn-client/postgres";
  import { env, waitUntil } from "cloudflare:workers";
  import pg from "pg";
  const cairn = new Cairn({ url: env.CAIRN_URL });
  const connectionString = env.DATABASE_URL;
  const pay = async (message, tx) => {
    if (message.key) reportProgress(message, 1);
    await tx.query("insert into payments values ($1)", [message.body.order]);
    if (message.key === "declined") throw new Reject("no money");
  };
  const works = {
    handler: pay,
    longHandler: (message) => (tx) => pay(message, tx),
    async batchHandler(messages, tx) { for (const message of messages) await pay(message, tx); },
  };
  export default {
    async fetch(request) {
      const kind = new URL(request.url).pathname.slice(1);
      const work = works[kind];
      if (work) { ${handling?.replace("db.handler", "db[kind]")} }
      ${sending}
      return new Response("sent");
    },
  };`;

/** Workers have no `require`, with which `pg` loads Node's modules. Cloudflare's bundler bridges that, too. */
const nodeModules: Plugin = {
  name: "node",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /./ }, ({ path, kind }) => {
      if (!isBuiltin(path)) return undefined;
      return { path: path.replace(/^(node:)?/, "node:"), namespace: "node", external: kind !== "require-call" };
    });
    onLoad({ filter: /./, namespace: "node" }, ({ path }) => ({
      contents: `import all from "${path}"; module.exports = all;`,
    }));
  },
};

beforeAll(async () => {
  await project.install("--ignore-scripts", workerd);
  await build({
    stdin: { contents: worker, resolveDir: repository },
    outfile: join(project.folder, "worker.js"),
    bundle: true,
    format: "esm",
    conditions: ["cairn-source", "workerd"],
    external: ["cloudflare:*", "pg-native"],
    plugins: [nodeModules],
  });
});

/** The Worker can connect only to 127.0.0.1. */
async function startWorker(date: string, env: Record<string, string>): Promise<{ url: string; output(): string }> {
  const bindings = Object.entries(env).map(([name, text]) => `(name = "${name}", text = "${text}")`);
  project.write(
    "config.capnp",
    `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      sockets = [(name = "http", address = "127.0.0.1:0", service = "main")],
      services = [
        (name = "internet", network = (allow = ["127.0.0.1/32"])),
        (name = "main", worker = (modules = [(name = "worker", esModule = embed "worker.js")], bindings = [${bindings}],
          compatibilityDate = "${date}", compatibilityFlags = ["nodejs_compat"]))]);`,
  );
  const program = await project.run("node", "--print", "require('workerd').default");
  const { output } = project.start(program.trim(), "serve", "config.capnp", "--control-fd=1");
  await expect.poll(output).toContain('"port"');
  return { url: `http://127.0.0.1:${/"port":(\d+)/.exec(output())?.[1]}`, output };
}

// The oldest date that the guide allows, and the newest that this runtime knows.
it.each(["2025-10-01", workerd.replace(/.*\.(\d{4})(\d\d)(\d\d)\..*/, "$1-$2-$3")])(
  "with the compatibility date %s, a Worker sends jobs, and handles those of a declared queue",
  async (date) => {
    await postgres.pool.query("drop schema if exists cairn cascade; create table if not exists payments (id int)");
    const service = await startOrders({ secrets: { shop: secret } });
    const cairn = new Cairn({ url: service.url });
    onTestFinished(() => cairn.stop());
    const env = { CAIRN_URL: service.url, DATABASE_URL: postgres.url, CAIRN_SECRET_SHOP: secret };
    const { url, output } = await startWorker(date, env);

    for (const kind of ["handler", "batchHandler", "longHandler"]) {
      await postgres.pool.query("delete from payments");
      const push = { target: { function: `${url}/${kind}`, secret: "shop" } };
      const queue = await cairn.queue("payments").declare({ maxDeliveries: 1, push });
      const answers = await Promise.all([1, 2].map(async () => (await fetch(url)).text()));
      expect(answers, output()).toEqual(["sent", "sent"]);
      await queue.sendAll(["paid", "declined"].map((key, order) => ({ key, body: { order } })));

      expect(await queue.outcome("paid", { waitSeconds: 60 }), output()).toMatchObject({ state: "done" });
      expect(await queue.outcome("declined", { waitSeconds: 60 })).toMatchObject({ reason: "no money" });
      const paid = async () => (await postgres.pool.query("table payments order by id")).rows.map(({ id }) => id);
      await expect.poll(paid).toEqual([0, 17, 17]);
    }
    expect(output()).toContain("no money");
    expect(output()).not.toMatch(/TypeError|uncaught/i);
  },
);

// tags: nightly
/** `cairn-server` in empty projects, installed as its users do it. */

import { existsSync, readdirSync, renameSync } from "node:fs";
import { delimiter, join } from "node:path";
import { beforeAll, describe, expect, it, onTestFinished } from "vitest";
import client from "../../../client/package.json" with { type: "json" };
import manifest from "../../../package.json" with { type: "json" };
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { ordersAt } from "../../api/push/support.ts";
import { usePostgres } from "../../support/postgres.ts";
import { readme } from "../../support/readme.ts";
import { isFull } from "../../support/suite/size.ts";
import { compile } from "./compile.ts";
import { copyRepository, jest, linters, newestNpm, Project, type Started, useFolder } from "./project.ts";

const folder = useFolder();
const postgres = usePostgres("fsync=on");
const subpaths = [".", "./testing", ...Object.keys(client.exports).map((path) => `./${join("client", path)}`)];
let copy: Project;
let clone: Project;
let tarball: string;

beforeAll(async () => {
  copy = await copyRepository(join(folder, "cairn"));
  tarball = await copy.pack();
  clone = new Project(join(folder, "fresh"));
  await clone.run("git", "clone", copy.folder, ".");
});

/** The commands of the block of a page that has this text, for the fresh clone. */
function commandsOf(path: string, text: string): readonly string[] {
  const block = blocks(page(path)).find(({ lines }) => lines.some((line) => line.includes(text)));
  const lines = block?.lines ?? expect.unreachable(`${path} has no block with ${text}`);
  return lines.map((line) => line.replace("/path/to/cairn", clone.folder));
}

/** The README's command that begins so. */
const inReadme = (start: string): string =>
  commandsOf("README.md", start).find((line) => line.startsWith(start)) ?? expect.unreachable(`no ${start}`);

const asInReadme = (): readonly string[] => [inReadme("npm pack"), inReadme("npm install ./")];

/** Puts npm 12 first on the project's PATH. It refuses much that older versions allow. */
async function withNpm12(project: Project): Promise<Project> {
  const tools = new Project(join(folder, "npm-12"));
  await tools.install(newestNpm);
  project.env.PATH = [join(tools.folder, "node_modules/.bin"), project.env.PATH].join(delimiter);
  expect(await project.run("npm", "--version")).toMatch(/^12\./);
  return project;
}

async function urlIn({ output }: Started): Promise<string> {
  await expect.poll(output, { timeout: 200_000 }).toMatch(/listens on \S+\n|^cairn: /m);
  expect(output()).toContain("listens on");
  return /listens on (\S+)/.exec(output())?.[1] ?? "";
}

/**
 * Jest gives tests their own `Object`, `Map` and `Error`, so this also has bytes, a transaction and a refusal. Its push to SQS loads
 * the AWS SDK, which the build hides from bundlers.
 */
const usersTest = `test("delivers after the delay", async () => {
  const service = await startCairn();
  const cairn = new Cairn({ url: service.url, retryForMs: 10_000 });
  const queue = cairn.queue("orders");
  await expect(queue.send("too early")).rejects.toBeInstanceOf(CairnError);
  await queue.declare();
  await queue.send({ order: 1 }, { delaySeconds: 600 });
  await cairn.transaction((tx) => tx.send("orders", new Uint8Array(100_000), { headers: { kind: "scan" } }));
  const bodies = [];
  for await (const delivery of queue.deliveries()) {
    await delivery.accept();
    if (bodies.push(delivery.body) === 2) break;
    await service.advanceTime(601);
  }
  expect([bodies[0].length, bodies[1]]).toEqual([100_000, { order: 1 }]);
  expect((await fetch(service.url + "/openapi.json")).status).toBe(200);
  expect((await fetch(service.url + "/console/main.js")).status).toBe(200);
  const sqs = (body) => fetch(service.url + "/000000000000/orders", { method: "POST", body });
  await sqs("Action=SendMessage&MessageBody=hello&MessageAttribute.1.Name=a&MessageAttribute.1.Value.DataType=Number&MessageAttribute.1.Value.StringValue=1");
  expect(await (await sqs("Action=ReceiveMessage")).text()).toContain("<Body>hello</Body>");
  const copies = cairn.queue("copies");
  await copies.declare();
  await cairn.queue("pushed").declare({ push: { target: { sqs: service.url + "/000000000000/copies" } } });
  await cairn.queue("pushed").send("forwarded");
  for await (const delivery of copies.deliveries()) {
    expect(delivery.body).toContain("forwarded");
    break;
  }
  await service.stop();
}, 120_000);`;

const sources = [
  {
    name: "the README's commands",
    database: "tarball",
    open: async (path: string) => new Project(path),
    commands: asInReadme,
  },
  {
    name: "a git URL, with npm 12",
    database: "git",
    open: (path: string) => withNpm12(new Project(path)),
    commands: () => commandsOf("docs/operations/configuration.md", "git+file:"),
  },
];

// A git URL gives the same files, and takes minutes.
describe.each(isFull ? sources : sources.slice(0, 1))("from $name", ({ database, open, commands }) => {
  let project: Project;

  beforeAll(async () => {
    project = await open(join(folder, database));
    await project.install(jest);
    await project.type(...commands());
    project.borrow("vitest");
    await postgres.pool.query(`create database ${database}`);
    Object.assign(project.env, postgres.env, { PGDATABASE: database });
  });

  it("has only built files, and a command that knows its version", async () => {
    const files = readdirSync(join(project.folder, "node_modules/cairn-server"));

    expect(files.sort()).toEqual(["LICENSE", "README.md", "dist", "package.json"]);
    expect(await project.npx("cairn", "--version")).toBe(`${manifest.version}\n`);
  });

  it("has one copy of the SDK's core, no Dynoxide, and at most 60 MB with its dependencies", async () => {
    const found = await project.run("npm", "query", '[name="cairn-server"], [name="cairn-server"] *');
    const packages: { name: string; path: string }[] = JSON.parse(found);
    const sizes = await project.run("du", "--total", "--summarize", "-m", ...packages.map(({ path }) => path));

    expect(packages.filter(({ name }) => name === "@smithy/core")).toHaveLength(1);
    expect(packages.filter(({ name }) => name.includes("dynoxide"))).toEqual([]);
    expect(Number(/(\d+)\s+total\n$/.exec(sizes)?.[1])).toBeLessThanOrEqual(60);
    // With an exact version, an application with a newer SDK would get a second one.
    // `client/src/trace.ts` says why this one must stay old.
    expect(Object.values({ ...manifest.dependencies, ...client.dependencies }).filter((one) => one[0] !== "^")).toEqual(
      ["npm:@opentelemetry/api@~1.0.4"],
    );
  });

  it("`npx cairn start` runs the service, and the README's program pays an order without it and with it", async () => {
    project.write("shop.mts", readme.onPostgres);
    expect(compile(project, ["shop.mts"], { module: "nodenext", noEmit: true })).toBe("");
    expect(await project.run("node", "shop.mts")).toBe(readme.output);

    project.env.PORT = "0";
    const url = await urlIn(project.start("sh", "-c", `DATABASE_URL=postgres:///${database}; ${inReadme("npx ")}`));
    project.env.CAIRN_URL = url;
    project.write("shop.mts", readme.whole);

    expect(await project.run("node", "shop.mts")).toBe("receipt { order: 2 }\n");
    expect(await project.npx("cairn", "queues")).toContain("receipts");
    expect(await (await fetch(`${url}/console/main.js`)).text()).toContain("Transactions in doubt");
    expect(await project.npx("cairn", "create", "hinted")).toContain("npx --no -- cairn send hinted");
  });

  it("`npx cairn start --push` calls a module", async () => {
    project.write("handler.mjs", 'export const handler = async ({ Records }) => console.log("got", Records[0].body);');
    const args = ["--port", "0", "--push", "orders=./handler.mjs"];
    const service = project.start("npx", "--no", "--", "cairn", "start", ...args);
    const orders = ordersAt(await urlIn(service));
    await orders.declare();
    await orders.send("coffee");

    await expect.poll(service.output).toContain("got coffee");
    expect(existsSync(join(project.folder, ".cairn/.gitignore"))).toBe(true);
  });

  it("`npx cairn relay` sends a row with the project's driver, and names a driver that is missing", async () => {
    const url = await urlIn(project.start("npx", "--no", "--", "cairn", "start", "--port", "0", "--data", "relayed"));
    await fetch(`${url}/queues/relayed`, { method: "PUT" });
    const relay = ["cairn", "relay", "--url", url, "--schema", `from_${database}`, "--database"];
    const { output } = project.start("npx", "--no", "--", ...relay, "postgres:///postgres");
    await expect.poll(output, { timeout: 200_000 }).toContain("Cairn relays from");
    await postgres.pool.query(`insert into from_${database}.cairn_outbox (queue, body) values ('relayed', '17')`);

    const messages = async () => (await fetch(`${url}/queues/relayed/messages`)).json();
    await expect.poll(messages).toMatchObject({ messages: [{ body: "17" }] });
    await expect(project.npx(...relay, "mysql://127.0.0.1:1/shop")).rejects.toThrow("npm install mysql2");
  });

  it("`npx cairn start --relay` sends a row with the project's driver, beside a database whose driver is missing", async () => {
    const relays = [
      "--relay",
      `mysql://127.0.0.1:${postgres.env.PGPORT}/shop`,
      "--relay",
      `inside_${database}=postgres:///postgres`,
    ];
    const service = project.start("npx", "--no", "--", "cairn", "start", "--port", "0", "--data", "inside", ...relays);
    const orders = ordersAt(await urlIn(service));
    await orders.declare();
    await expect.poll(service.output, { timeout: 200_000 }).toContain("Cairn relays from");
    await postgres.pool.query(`insert into inside_${database}.cairn_outbox (queue, body) values ('orders', '17')`);

    await expect.poll(() => orders.browse()).toMatchObject([{ body: "17" }]);
    expect(service.output().match(/cannot use .*/g)).toEqual([expect.stringMatching(/npm install mysql2.* Restart/)]);
  });

  it("`npx cairn start --database` shares its store with startCairn(), and names a driver that is missing", async () => {
    const url = `postgres:///${database}`;
    const command = ["cairn", "start", "--port", "0", "--database", url];
    const orders = ordersAt(await urlIn(project.start("npx", "--no", "--", ...command)));
    await orders.declare();
    const send = `require("cairn-server").startCairn({ database: "${url}" }).then(({ url, stop }) =>
      new (require("cairn-server/client").Cairn)({ url }).queue("orders").send("tea").finally(stop))`;
    await project.run("node", "--eval", send);
    expect(await orders.browse()).toMatchObject([{ body: expect.stringContaining("tea") }]);

    const driver = join(project.folder, "node_modules/pg");
    renameSync(driver, `${driver}-hidden`);
    onTestFinished(() => renameSync(`${driver}-hidden`, driver));
    await expect(project.npx(...command)).rejects.toThrow("npm install pg");
    await expect(project.run("node", "--eval", send)).rejects.toThrow("npm install pg");
  });

  it("a test with startCairn() passes under vitest", async () => {
    project.write(
      "imported.test.mjs",
      `import { startCairn } from "cairn-server";
      import { Cairn, CairnError } from "cairn-server/client";
      import { expect, test } from "vitest";
      ${usersTest}`,
    );

    expect(await project.run("node", "node_modules/vitest/vitest.mjs", "run", "imported")).toMatch(/Tests +1 passed/);
  });

  it("a test with startCairn() passes under Jest", async () => {
    project.write(
      "required.test.js",
      `const { startCairn } = require("cairn-server");
      const { Cairn, CairnError } = require("cairn-server/client");
      ${usersTest}`,
    );
    const report = await project.npx("jest", "required", "--json", `--cacheDirectory=${folder}/jest`);

    expect(JSON.parse(report)).toMatchObject({ numPassedTests: 1 });
  });

  it.each(subpaths)("import and require of %s give the same values", async (path) => {
    expect(await project.hasOneCopyOf(join(manifest.name, path))).toBe(true);
  });
});

it("the README's commands work with npm 12, and install no development dependency", async () => {
  const project = await withNpm12(new Project(join(folder, "newest")));
  project.write("package.json", "{}");
  await project.type(...asInReadme());

  expect(await project.npx("cairn", "--version")).toBe(`${manifest.version}\n`);
  expect(developmentPackagesIn(project)).toEqual([]);
  expect(developmentPackagesIn(clone)).toEqual([]);
  // `npm pack` in a clone takes another way through the script `prepare`.
  const filesOf = (file: string) => project.type(`tar --list --file ${file} | grep -v dist/cli/ | sort`);
  expect(await filesOf("cairn-server-*.tgz")).toBe(await filesOf(tarball));
});

const developmentPackagesIn = (project: Project): readonly string[] =>
  ["typescript", "vitest", "aws-cdk-lib", "@electric-sql/pglite"].filter((name) =>
    existsSync(join(project.folder, "node_modules", name)),
  );

if (isFull)
  it("publint and arethetypeswrong find nothing", async () => {
    const project = new Project(join(folder, "linters"));
    await project.install(...linters);

    expect(await project.npx("publint", "--strict", tarball)).toContain("All good!");
    // It fails for any problem of a resolution that the profile has.
    expect(await project.npx("attw", tarball, "--profile", "node16")).toContain("🟢");
  });

it("`npm start` in a bare clone serves the API and the console, and installs no development dependency", async () => {
  const bare = new Project(join(folder, "clone"));
  await bare.run("git", "clone", copy.folder, ".");
  bare.env.PORT = "0";
  const url = await urlIn(bare.start("npm", "start"));

  expect((await fetch(`${url}/health`)).status).toBe(200);
  expect(await (await fetch(`${url}/console/main.js`)).text()).toContain("Transactions in doubt");
  expect(developmentPackagesIn(bare)).toEqual([]);
  expect(existsSync(join(bare.folder, "dist"))).toBe(false);
});

it("`npm start -- --relay` in a bare clone installs the drivers, and sends a row", async () => {
  const bare = new Project(join(folder, "relaying-clone"));
  await bare.run("git", "clone", copy.folder, ".");
  const service = bare.start("npm", "start", "--", "--port", "0", "--relay", `from_clone=${postgres.url}`);
  const orders = ordersAt(await urlIn(service));
  await orders.declare();
  await expect.poll(service.output, { timeout: 200_000 }).toContain("Cairn relays from");
  await postgres.pool.query("insert into from_clone.cairn_outbox (queue, body) values ('orders', '17')");

  await expect.poll(() => orders.browse()).toMatchObject([{ body: "17" }]);
  await bare.run("node", "--eval", 'require("mysql2/promise")');
  expect(existsSync(join(bare.folder, "node_modules/vitest"))).toBe(false);
  expect(await bare.run("git", "status", "--porcelain")).toBe("");
});

// tags: slow needs-time needs-chromium needs-pgbouncer
/** `embedCairn` from the packed package, in a user's project: alone, in bundles, and in Express, Fastify and Next.js with a browser. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { build } from "esbuild";
import { beforeAll, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { startPgbouncer } from "../../support/servers/postgres.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { isFull } from "../../support/suite/size.ts";
import { act, button, page, see, useBrowser } from "../console/page.ts";
import { useApplications } from "../embedded/rig.ts";
import { startWire } from "../postgres/rig.ts";
import { compile } from "./compile.ts";
import {
  embedding,
  expressApp,
  fastifyApp,
  firstExample,
  firstOutput,
  nextFiles,
  typedMounts,
} from "./embedded/guide.ts";
import { copyRepository, frameworks, Project, pgInstrumentation, type Started, useFolder } from "./project.ts";

const folder = useFolder();
const project = new Project(join(folder, "shop"));
const newApp = await useApplications();
let app: Awaited<ReturnType<typeof newApp>>;

beforeAll(async () => {
  const copy = await copyRepository(join(folder, "cairn"));
  const pinned = (["pg", "@types/pg"] as const).map((name) => `${name}@${manifest.devDependencies[name]}`);
  await project.install(await copy.pack(), ...pinned, ...(isFull ? [...frameworks, pgInstrumentation] : []));
  if (isFull) project.borrow("@opentelemetry/sdk-trace-node");
  // Next.js would otherwise report to its makers, and look up its compilers for other platforms.
  Object.assign(project.env, { NEXT_TELEMETRY_DISABLED: "1", NEXT_IGNORE_INCORRECT_LOCKFILE: "1" });
});

/** The project's programs reach the test's database through this port. */
function connectThrough(port: number): void {
  const { host, user, database } = app.server.connection;
  const DATABASE_URL = `postgres://${user}@${host}:${port}/${database}`;
  Object.assign(project.env, { PGHOST: host, PGPORT: String(port), PGUSER: user, PGDATABASE: database, DATABASE_URL });
}

beforeEach(async () => {
  app = await newApp();
  connectThrough(app.server.connection.port);
});

function start(program: string, file = "program.mjs"): Started {
  project.write(file, program);
  return project.start("node", file);
}

/** The program must end on its own, and print nothing but one JSON value. */
async function resultOf({ ended, output }: Started): Promise<unknown> {
  expect([await ended, output()]).toEqual([0, expect.stringMatching(/^[[{].*\n$/)]);
  return JSON.parse(output());
}

const waitFor = ({ output }: Started, text: string | RegExp): Promise<void> =>
  expect.poll(output, { timeout: 200_000 }).toMatch(text);

it("the guide's first example prints its output, and ends after SIGTERM", async () => {
  const example = start(firstExample);
  await waitFor(example, "\n");
  example.signal("SIGTERM");

  expect([await example.ended, example.output()]).toEqual([0, `${firstOutput}\n`]);
  expect(await (await app.embed()).queue("mails").stats()).toMatchObject({ available: 0, leased: 0 });
});

it("a script opens no port, handles no signal, loads no AWS SDK, and exits when it ends its pool", async () => {
  const script = start(`import { createRequire } from "node:module";
    import { Server } from "node:net";
    let ports = 0;
    Server.prototype.listen = () => ports++;
    ${embedding}
    await cairn.queue("jobs").declare();
    await cairn.queue("jobs").send("from a script");
    await cairn.queue("idle").declare();
    cairn.queue("idle").consume(() => {});
    const push = { target: { url: "https://hooks.invalid/", secret: "shop" } };
    const pushing = await cairn.queue("hooks").declare({ push }).catch(String);
    const { status } = await cairn.console("/", { authorize: () => true })(new Request("http://shop.invalid/metrics"));
    const signals = process.eventNames().filter((name) => String(name).startsWith("SIG") && name !== "SIGWINCH");
    const sdk = Object.keys(createRequire(import.meta.url).cache).filter((path) => /@aws-sdk|@smithy/.test(path));
    console.log(JSON.stringify({ ports, signals, sdk, pushing, status, borrowed: pool.totalCount }));
    await pool.end();`);

  expect(await resultOf(script)).toEqual({
    ports: 0,
    signals: [],
    sdk: [],
    pushing: expect.stringContaining("an embedded Cairn pushes nothing"),
    status: 200,
    borrowed: 0,
  });
  expect(await Array.fromAsync((await app.embed()).queue("jobs").messages())).toMatchObject([
    { body: "from a script" },
  ]);
});

it("`import` and `require` give one client, and copies of the package share one service until the last stop", async () => {
  const script = start(`import { createRequire } from "node:module";
    import { Cairn, CairnError } from "cairn-server/client";
    import { Reject, RetryLater } from "cairn-server";
    ${embedding}
    const require = createRequire(import.meta.url);
    const required = await require("cairn-server").embedCairn(pool);
    const refusal = await required.queue("missing").send(1).catch((error) => error);
    const isOneClient = [cairn instanceof Cairn, required instanceof Cairn, refusal.constructor === CairnError];
    for (const other of [require("cairn-server"), require("cairn-server/client")]) {
      if (other.Reject !== Reject || other.RetryLater !== RetryLater) throw new Error("the errors are copies");
    }
    const all = [cairn, required];
    while (all.length < 5) {
      for (const path in require.cache) if (path.includes("cairn-server")) delete require.cache[path];
      all.push(await require("cairn-server").embedCairn(new pg.Pool()));
    }
    await cairn.queue("jobs").declare();
    await Promise.all(all.map((one) => one.queue("jobs").send(1)));
    const listening = "select from pg_stat_activity where datname = current_database() and query like 'LISTEN%'";
    let services = 0;
    while (services === 0) services = (await pool.query(listening)).rowCount;
    const last = all.pop();
    for (const one of all) await one.stop();
    const later = await cairn.queue("jobs").send(1).catch(String);
    const { available } = await last.queue("jobs").stats();
    console.log(JSON.stringify({ isOneClient, isCopy: last.constructor !== cairn.constructor, services, later, available }));
    await last.stop();
    await pool.end();`);

  expect(await resultOf(script)).toEqual({
    isOneClient: [true, true, true],
    isCopy: true,
    services: 1,
    later: expect.stringContaining("this Cairn was stopped"),
    available: 5,
  });
});

itInRelease(
  "it takes the pool's hooks, refuses a function, and warns behind a pooler, even if its log throws",
  async () => {
    await app.pool.query(`create role owner; grant create on database ${app.server.connection.database} to owner`);
    const pooler = await startPgbouncer(app.server);
    onTestFinished(pooler.stop);
    const script = start(`import { embedCairn } from "cairn-server";
    import pg from "pg";
    const pool = new pg.Pool({ onConnect: (client) => client.query("set role owner") });
    await (await embedCairn(pool)).stop();
    const { rows } = await pool.query("select distinct tableowner from pg_tables where schemaname = 'cairn_service'");
    const printed = new Promise((resolve) => (console.error = resolve));
    const log = (line) => { if (line.includes("pooler")) throw new Error("the log is broken"); };
    const pooled = await embedCairn(new pg.Pool({ port: ${pooler.connection.port} }), { log });
    const warning = await printed;
    await pooled.stop();
    process.env.AWS_LAMBDA_FUNCTION_NAME = "shop";
    console.log(JSON.stringify({ rows, warning, inLambda: await embedCairn(pool).catch(String) }));
    await pool.end();`);

    expect(await resultOf(script)).toEqual({
      rows: [{ tableowner: "owner" }],
      warning: expect.stringContaining("give embedCairn a pool of its own"),
      inLambda: expect.stringContaining("nothing would fire its timers"),
    });
  },
);

// Timers cause these statements, and a slow machine can only delay them. So it measures fewer, never more.
itInRelease(
  "an idle service makes at most three queries a second, or five with a waiting consumer, on three connections",
  async () => {
    const script = start(`import { setTimeout as sleep } from "node:timers/promises";
    import { embedCairn } from "cairn-server";
    import pg from "pg";
    async function measure(table, hasConsumer) {
      let queries = 0;
      class Client extends pg.Client {
        query(...given) {
          queries++;
          return super.query(...given);
        }
      }
      const cairn = await embedCairn(new pg.Pool({ Client }), { table });
      process.once("SIGTERM", () => cairn.stop());
      await cairn.queue("jobs").declare();
      await cairn.queue("jobs").send(1);
      if (hasConsumer) await new Promise((resolve) => cairn.queue("jobs").consume(resolve));
      const ticks = async (count) => { while (count-- > 0) await sleep(1_000); };
      await ticks(3);
      const [before, startMs] = [queries, performance.now()];
      await ticks(15);
      return (queries - before) / ((performance.now() - startMs) / 1_000);
    }
    console.log(JSON.stringify(await Promise.all([measure("alone", false), measure("consumed", true)])));`);
    await waitFor(script, "\n");
    // A statement that a busy machine delays gets a further connection, for a moment.
    await expect.poll(async () => (await app.connections()).length).toBeOneOf([4, 5, 6]);
    script.signal("SIGTERM");

    const [alone = 0, withConsumer] = (await resultOf(script)) as number[];
    expect(alone).toBeGreaterThan(0);
    expect(alone).toBeLessThanOrEqual(3);
    expect(withConsumer).toBeLessThanOrEqual(5);
  },
);

itInRelease(
  "OpenTelemetry's instrumentation of pg exports the application's statements, and none of the store's",
  async () => {
    const script = start(
      `const { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } = require("@opentelemetry/sdk-trace-node");
    const { PgInstrumentation } = require("@opentelemetry/instrumentation-pg");
    const exporter = new InMemorySpanExporter();
    const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
    provider.register();
    new PgInstrumentation().setTracerProvider(provider);
    const pool = new (require("pg").Pool)();
    provider.getTracer("shop").startActiveSpan("request", async () => {
      const cairn = await require("cairn-server").embedCairn(pool);
      const db = await require("cairn-server/client/postgres").withPostgres(cairn, pool, { schema: "cairn" });
      await cairn.queue("jobs").declare();
      await db.transaction((tx) => tx.query("select 'of the shop'").then(() => tx.send("jobs", "top secret")));
      await new Promise((resolve) => db.consume("jobs", resolve));
      await cairn.stop();
      await pool.end();
      await provider.forceFlush();
      console.log(JSON.stringify(exporter.getFinishedSpans().map(({ name, attributes }) => [name, attributes])));
    });`,
      "traced.cjs",
    );
    const exported = JSON.stringify(await resultOf(script));

    expect(exported).toContain("select 'of the shop'");
    for (const text of ["cairn_service", "top secret", Buffer.from("top secret").toString("hex")])
      expect(exported).not.toContain(text);
  },
);

itInRelease.each([
  ["cjs", "bundle.cjs", ""],
  // `pg` needs this in an ES module.
  ["esm", "bundle.mjs", 'const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);'],
] as const)("a bundle of the format %s has no AWS SDK, and runs without node_modules", async (format, name, js) => {
  const contents = `import { embedCairn } from "cairn-server";
    import { withPostgres } from "cairn-server/client/postgres";
    import pg from "pg";
    const pool = new pg.Pool();
    embedCairn(pool).then(async (cairn) => {
      const db = await withPostgres(cairn, pool, { schema: "cairn" });
      await cairn.queue("jobs").declare();
      await db.transaction((tx) => tx.send("jobs", "bundled"));
      const { body } = await new Promise((resolve) => db.consume("jobs", resolve));
      const script = await cairn.console("/", { authorize: () => true })(new Request("http://shop.invalid/console/main.js"));
      console.log(JSON.stringify([body, (await script.text()).includes("Transactions in doubt")]));
      await cairn.stop();
      await pool.end();
    });`;
  const { warnings, metafile } = await build({
    stdin: { contents, resolveDir: project.folder },
    outfile: join(folder, name),
    banner: { js },
    format,
    platform: "node",
    bundle: true,
    minify: true,
    metafile: true,
  });
  const elsewhere = new Project(folder);
  Object.assign(elsewhere.env, project.env);

  const included = Object.values(metafile.outputs).flatMap(({ inputs }) => Object.keys(inputs));
  expect([warnings, included.filter((path) => /@aws-sdk|@smithy/.test(path))]).toEqual([[], []]);
  expect(await resultOf(elsewhere.start("node", name))).toEqual(["bundled", true]);
});

itInRelease("a bundle with startCairn keeps the AWS SDK, and pushes to SQS without node_modules", async () => {
  const contents = `import { startCairn } from "cairn-server";
    import { Cairn } from "cairn-server/client";
    startCairn().then(async ({ url, stop }) => {
      const cairn = new Cairn({ url });
      await cairn.queue("copies").declare();
      await cairn.queue("pushed").declare({ push: { target: { sqs: url + "/000000000000/copies" } } });
      await cairn.queue("pushed").send("forwarded");
      const { body } = await new Promise((resolve) => cairn.queue("copies").consume(resolve));
      console.log(JSON.stringify([body]));
      await cairn.stop();
      await stop();
    });`;
  const stdin = { contents, resolveDir: project.folder };
  await build({ stdin, outfile: join(folder, "started.cjs"), platform: "node", bundle: true });

  expect(await resultOf(new Project(folder).start("node", "started.cjs"))).toEqual([
    expect.stringContaining("forwarded"),
  ]);
});

itInRelease.each([
  ["node16", "node16", ["mounts.cts", "mounts.mts"]],
  ["esnext", "bundler", ["mounts.ts"]],
])("its types fit Express, Fastify and Next.js with module %s and resolution %s", (module, moduleResolution, files) => {
  // Next.js has no `exports`, so an ES module of Node must name the file.
  for (const file of files) project.write(`typed/${file}`, typedMounts.replace("next/server", "$&.js"));
  const paths = files.map((file) => `typed/${file}`);

  expect(compile(project, paths, { module, moduleResolution, noEmit: true })).toBe("");
});

async function urlOf(server: Started): Promise<string> {
  const url = /http:\/\/127\.0\.0\.1:\d+(?=\s)/;
  await waitFor(server, url);
  return url.exec(server.output())?.[0] ?? "";
}

const next = "node_modules/next/dist/bin/next";
let nextBuild: Promise<unknown> | undefined;

/** Starts the guide's recipe as the guide says. Its build reaches no database. */
async function startNext(): Promise<Started> {
  nextBuild ??= (async () => {
    for (const [file, text] of Object.entries(nextFiles)) project.write(`site/${file}`, text);
    const wire = await startWire(app.server);
    wire.cut();
    const url = app.url.replace(/:\d+\//, `:${wire.server.connection.port}/`);
    await project.run("env", `DATABASE_URL=${url}`, "node", next, "build", "site");
  })();
  await nextBuild;
  const address = ["--hostname", "127.0.0.1", "--port", "0"];
  return project.start("env", "NEXT_MANUAL_SIG_HANDLE=true", "node", next, "start", "site", ...address);
}

// The build of Next.js takes more than a minute.
itInRelease(
  "the recipe for Next.js starts before its database, runs a job, and finishes another after SIGTERM",
  async () => {
    const wire = await startWire(app.server);
    wire.cut();
    connectThrough(wire.server.connection.port);
    const server = await startNext();
    const url = await urlOf(server);
    const post = async (path: string) =>
      (await fetch(url + path, { method: "POST", body: '{ "email": "ann@example.com" }' })).status;
    await waitFor(server, "cannot use the schema cairn_service");
    expect(await post("/api/sign-up")).toBe(500);

    wire.mend();
    await expect.poll(() => post("/api/sign-up")).toBe(200);
    await waitFor(server, firstOutput);
    await expect.poll(async () => (await app.connections()).length).toBeOneOf([2, 3]);

    const lock = await app.pool.connect();
    onTestFinished(() => lock.release());
    await lock.query("select pg_advisory_lock(1)");
    expect(await post("/api/long")).toBe(200);
    await waitFor(server, "job began");
    server.signal("SIGTERM");
    await waitFor(server, "stopping");
    await lock.query("select pg_advisory_unlock(1)");

    expect(await server.ended).toBe(0);
    expect(await Array.fromAsync((await app.embed()).queue("long").messages())).toMatchObject([{ body: "next" }]);
  },
);

/** Serves an empty page until the test ends, and returns its port. */
async function startOtherSite(): Promise<number> {
  const server = createServer((_, response) => response.setHeader("content-type", "text/html").end("<body></body>"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

if (isFull)
  describe("in Chromium", () => {
    useBrowser();

    // Without TLS, Chromium sends Sec-Fetch-Site to 127.0.0.1, and only Origin to shop.test.
    it.each([
      ["Express", "127.0.0.1", () => start(expressApp)],
      ["Fastify", "shop.test", () => start(fastifyApp)],
      ["Next.js", "127.0.0.1", startNext],
    ] as const)(
      "the console in %s at %s obeys the login, and no page of another site",
      async (_, host, startServer) => {
        const url = `${(await urlOf(await startServer())).replace("127.0.0.1", host)}/admin/cairn`;
        const orders = (await app.embed()).queue("orders");
        await orders.declare();
        await orders.send("kept");
        await orders.schedule("later", "reminder", { inSeconds: 3_600 });
        const state = async () => [(await orders.stats()).available, (await Array.fromAsync(orders.timers())).length];
        const logIn = async (role: string) => {
          await page.context().addCookies([{ name: "role", value: role, domain: host, path: "/", sameSite: "Lax" }]);
          await page.goto("about:blank");
          await page.goto(`${url}#/queues/orders`);
          await see(/kept.*later|later.*kept/s);
        };
        expect((await page.goto(url))?.status()).toBe(403);
        await see("log in");

        await logIn("support");
        await see("Read-only");
        for (const verb of ["Send a job", "Cancel timer"]) expect(await button(verb).count()).toBe(0);

        // The browser adds the login to these requests, because cookies ignore the port.
        await logIn("admin");
        await page.goto(`http://${host}:${await startOtherSite()}/`);
        const purge = `${url}/queues/orders/purge`;
        await page.evaluate(`Promise.allSettled([
      fetch("${purge}", { method: "POST", mode: "no-cors", credentials: "include" }),
      fetch("${purge}", { method: "POST", credentials: "include", headers: { "content-type": "application/json" }, body: "{}" }),
      fetch("${url}/queues/orders/timers/later", { method: "DELETE", credentials: "include" }),
      ...["${purge}", "${url}/000000000000/orders?Action=PurgeQueue"].map((src) => Object.assign(new Image(), { src }).decode()),
    ])`);
        await page.setContent(`<form method="post" enctype="text/plain" action="${purge}"><button>Win</button></form>`);
        await button("Win").click();
        await see("a web page of another origin sent this");
        expect(await state()).toEqual([1, 1]);

        await logIn("admin");
        await act("Send a job", { Body: '"sent"' });
        await see('"sent"');
        await act("Cancel timer");
        await see("Cancelled the timer later.");
        expect(await state()).toEqual([2, 0]);
      },
    );
  });

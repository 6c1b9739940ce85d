/** The README's program in a process of its own, with customers who keep ordering. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readme } from "../../support/readme.ts";
import { type OnEnd, replaced, type Site } from "./site.ts";

export interface Shop {
  /** The orders whose transactions have resolved. */
  readonly placed: readonly number[];
  /** The errors of those that have rejected. */
  readonly failed: readonly string[];
  /** Customers order until `close`, which waits for the last one. */
  open(): void;
  close(): Promise<void>;
  /** Throws if the program has ended on its own. */
  expectRunning(): void;
  kill9(): Promise<void>;
}

const { shop: program, setup } = readme;

const customers = `
let isOpen = false;
let customers = [];
const keepOrdering = async () => {
  while (isOpen) {
    await db
      .transaction(async (tx) => {
        const { rows } = await tx.query("insert into orders (item) values ('tea') returning id");
        await tx.send("payments", { order: rows[0].id });
        return rows[0].id;
      })
      .then((placed) => process.send({ placed }), (error) => process.send({ failed: String(error) }));
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
};
process.on("disconnect", () => process.exit());
process.on("message", async (wanted) => {
  isOpen = wanted;
  if (isOpen) customers = Array.from({ length: 4 }, keepOrdering);
  else await Promise.all(customers).then(() => process.send({ isClosed: true }));
});
process.send({ isClosed: true });`;

/** Creates the table and the queues. */
export async function setUpShop(site: Site, databaseUrl: string, onEnd: OnEnd): Promise<void> {
  await run(setup, site, databaseUrl, onEnd).ended.catch((error) => {
    if (error.cause !== 0) throw error;
  });
}

export async function startShop(site: Site, databaseUrl: string, onEnd: OnEnd): Promise<Shop> {
  // By default, what a fault leaves behind would wait for 30 s.
  const impatient = replaced(`${program}\n$`, {
    "{ service:": "{ recoverEverySeconds: 2, service:",
    "});\n$": "}, { concurrency: 4, leaseSeconds: 5 });",
  });
  const { child, ended } = run(impatient + customers, site, databaseUrl, onEnd);
  const [placed, failed]: [number[], string[]] = [[], []];
  let closing = Promise.withResolvers<void>();
  let death: unknown;
  ended.catch((error) => {
    death = error;
  });
  child.on("message", (said: { placed?: number; failed?: string }) => {
    if (said.placed !== undefined) placed.push(said.placed);
    else if (said.failed !== undefined) failed.push(said.failed);
    else closing.resolve();
  });
  await Promise.race([closing.promise, ended]);
  return {
    placed,
    failed,
    open: () => void child.send(true),
    close() {
      closing = Promise.withResolvers();
      child.send(false);
      return Promise.race([closing.promise, ended]);
    },
    expectRunning() {
      if (death !== undefined) throw death;
    },
    async kill9() {
      child.kill("SIGKILL");
      await ended.catch(() => {});
    },
  };
}

/** `ended` rejects with the program's errors, and with its exit code as the cause. */
function run(
  code: string,
  site: Site,
  databaseUrl: string,
  onEnd: OnEnd,
): { child: ChildProcess; ended: Promise<never> } {
  const { hostname, port, username, pathname } = new URL(databaseUrl);
  const database = { PGHOST: hostname, PGPORT: port, PGUSER: username, PGDATABASE: pathname.slice(1) };
  const service = `new (await import("cairn-server/client")).Cairn(${JSON.stringify({ url: site.url, token: site.token })})`;
  const own = replaced(code, { "process.env.CAIRN_URL": service });
  const child = spawn(process.execPath, ["--conditions=cairn-source", "--input-type=module", "--eval", own], {
    env: { ...process.env, ...database, NODE_EXTRA_CA_CERTS: site.certificate },
    stdio: ["ignore", "ignore", "pipe", "ipc"],
  });
  onEnd(() => void child.kill("SIGKILL"));
  let errors = "";
  child.stderr?.on("data", (chunk) => {
    errors = (errors + chunk).slice(-4_000);
  });
  const ended = once(child, "close").then(([cause]) => {
    throw new Error(`the program has ended: ${errors}`, { cause });
  });
  return { child, ended };
}

/** The README's first command: a prepared message survives a kill, and is committed after its session resumes. The tour has more. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Deliveries } from "../../client/src/api.ts";
import { startService } from "../../test/support/servers/service.ts";
import { type Scope, send } from "../lines/calls.ts";

interface Attached {
  readonly epoch: number;
  readonly resumed: boolean;
  readonly recovery: { readonly inDoubt: readonly { readonly xid: string }[] };
}

interface Verdict {
  readonly xa: string;
}

/** The exit code after Ctrl-C. */
const INTERRUPTED = 130;

const dataDir = await mkdtemp(join(tmpdir(), "cairn-crash-"));
let starting = startService({ dataDir });
const interrupted = new Promise<void>((resolve) => {
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => resolve());
});
const code = await Promise.race([play().then(() => 0), interrupted.then(() => INTERRUPTED)]).finally(cleanUp);
if (code === INTERRUPTED) process.exit(code);

async function play(): Promise<void> {
  await send((await starting).baseUrl, {}, "PATCH", "/queues/orders", { declare: true });
  const { epoch } = await attach();
  const work = { enqueue: [{ queue: "orders", messages: [{ body: "coffee" }] }] };
  await call<Verdict>("POST /dtx/1.0a.01/prepare", ({ xa }) => xa, work, { session: "shop", epoch });

  await (await starting).kill9();
  starting = startService({ dataDir });
  console.log("kill -9, and restart");

  await receive();
  const { recovery } = await attach();
  for (const { xid } of recovery.inDoubt) await call<Verdict>(`POST /dtx/${xid}/commit`, ({ xa }) => xa);
  const { deliveries } = await receive();
  if (deliveries.length !== 1) throw new Error(`one message should have arrived, not ${deliveries.length}`);
}

function attach(): Promise<Attached> {
  return call<Attached>("PUT /sessions/shop", ({ resumed, recovery }) =>
    resumed ? `resumed, in doubt: ${recovery.inDoubt.map(({ xid }) => xid).join(", ")}` : "new",
  );
}

function receive(): Promise<Deliveries> {
  return call<Deliveries>("POST /queues/orders/deliveries", ({ deliveries }) =>
    JSON.stringify(deliveries.map(({ body }) => body)),
  );
}

/** Prints the request beside the gist of its answer. */
async function call<Body>(line: string, gistOf: (answer: Body) => string, body = {}, scope: Scope = {}): Promise<Body> {
  const [method = "", path = ""] = line.split(" ");
  const answer = await send<Body>((await starting).baseUrl, scope, method, path, body);
  console.log(line.padEnd(31), gistOf(answer));
  return answer;
}

async function cleanUp(): Promise<void> {
  // If the start has failed, there is nothing to kill, and `play` has its error.
  await (await starting.catch(() => undefined))?.kill9();
  await rm(dataDir, { recursive: true, force: true });
}

// tags: nightly
/** After each way of stopping, a program ends on its own. Tests in a shared process can't show that: `leftovers.ts` stops their timers. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { describe, it } from "vitest";
import type { Way } from "./stopping-program.ts";
import { isPack } from "./support/crowd.ts";
import { useShops } from "./support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "./support/side-by-side.ts";

useSideBySide();
const newShop = useShops();

const states = ["answers", "drops each connection", "is silent"] as const;
type State = (typeof states)[number];

/** A signal has no short deadline, so it waits for a silent call until that times out. */
const ways: Record<Way, readonly State[]> = {
  "consumer.stop() while it polls": states,
  "consumer.stop() between rare polls": ["answers"],
  "consumer.stop() with handlers that hang, fail and return": states,
  "the signal of a consumer": ["answers", "drops each connection"],
  "the failure of a consumer": ["answers"],
  "leaving deliveries() while a lease is renewed": states,
  "the signal of deliveries()": ["answers", "drops each connection"],
  "db.stop() after packs": ["answers"],
  "db.stop() with a commit that is not confirmed": ["drops each connection", "is silent"],
  "the signal of transactions during their prepare": states,
  "db.stop() with rows in the outbox": states,
  "db.stop() after a consumer whose handlers hang and send": states,
  "cairn.stop() with consumers, a loop, transactions and rows in the outbox": states,
  "cairn.stop() with a send, and a wait for a job": states,
  "the last send, without a stop": ["answers"],
};

describe.concurrent.each(Object.entries(ways))("a program ends on its own after %s", (way, during) => {
  it.each(during)("if the service %s", async (state) => {
    const shop = await newShop();
    await shop.cairn.queue(`${shop.name}-empty`).declare();
    for (const body of ["hangs", "fails", "returns"]) await shop.queue.send(body);
    const proxy = await startProxy(shop.url, state);

    const args = [
      join(import.meta.dirname, "stopping-program.ts"),
      way,
      proxy.url,
      shop.name,
      JSON.stringify(shop.settings),
    ];
    const program = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "pipe", "ipc"] });
    onTestFinished(() => void program.kill("SIGKILL"));
    program.on("message", async (wish) => {
      if (wish === "call") await proxy.called();
      else proxy.failFrom(wish === "outage" ? /./ : /commit$|^\/dtx$/);
      // The program may have stopped waiting.
      program.send("done", () => {});
    });
    const [output, errors, [code]] = await Promise.all([
      text(program.stdout ?? expect.unreachable()),
      text(program.stderr ?? expect.unreachable()),
      once(program, "exit"),
    ]);

    expect({ output, code }, errors).toEqual({ output: "stopped\n", code: 0 });
    if (way === "db.stop() after packs")
      expect(proxy.paths.some((path) => isPack(path.split("/")[2] ?? ""))).toBe(true);
  });
});

/** Passes requests on, until one matches the pattern of `failFrom`. From then on, the service seems to be in this state. */
async function startProxy(to: string, state: State) {
  const paths: string[] = [];
  let first: RegExp | undefined;
  let next: Promise<unknown> | undefined;
  let hasBegun = false;
  const server = createServer((incoming, answer) => {
    const { url = "", method, headers } = incoming;
    paths.push(url);
    hasBegun ||= first?.test(url) === true;
    if (hasBegun && state === "is silent") return;
    if (hasBegun && state === "drops each connection") return void answer.destroy();
    const passed = request(`${to}${url}`, { method, headers }, (response) =>
      response.pipe(answer.writeHead(response.statusCode ?? 502, response.headers)),
    );
    incoming.pipe(passed.on("error", () => answer.destroy()));
  });
  // Otherwise the proxy would close an idle connection that keeps the program alive.
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const failFrom = (pattern: RegExp): void => {
    first = pattern;
    next = new Promise((resolve) => server.once("request", resolve));
  };
  /** Resolves once a request has come after `failFrom`. */
  const called = (): Promise<unknown> | undefined => next;
  return { called, paths, failFrom, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

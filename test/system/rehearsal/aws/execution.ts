/**
 * An execution of a function. AWS's own runtime client loads and calls the handler, in a process of its own. This file is the other
 * side, Lambda's Runtime API: the client asks it for the next event, and posts a result or an error. As in Lambda, the process is
 * frozen from the moment when it asks until there is an event.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { MAX_PAYLOAD_BYTES } from "../../../../local/http/reply.ts";
import { runtimeClient } from "../../../support/needs/runtime-client.ts";

/** Lambda turns these features of Node off. */
const FLAGS = ["--no-experimental-require-module", "--no-experimental-detect-module"];
/** A frozen process can't notice that the test's process has died, so the kernel must end it. */
const ENDS_WITH_PARENT = ["--pdeathsig", "KILL"];

/** Node's arguments that lead the connections of a process to the rehearsal's server. */
export const inNetwork: readonly string[] = ["--import", new URL("network.mjs", import.meta.url).href];

export class Execution {
  /** `next`: the client asks for an event. `answer`: it has posted a result or an error. */
  readonly #events = new EventEmitter();
  readonly #api = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    this.#serve(request, response).catch((error) => this.#end(error));
  });
  readonly #ended = new AbortController();
  #process: ChildProcess | undefined;
  #closed: Promise<unknown> | undefined;
  #next: ServerResponse | undefined;

  get hasEnded(): boolean {
    return this.#ended.signal.aborted;
  }

  /** Throws if the client can't load the handler. */
  async start(env: NodeJS.ProcessEnv, log: (line: string) => void): Promise<void> {
    await once(this.#api.listen(0, "127.0.0.1"), "listening", { signal: this.#ended.signal });
    const { port } = this.#api.address() as AddressInfo;
    const child = spawn("setpriv", [...ENDS_WITH_PARENT, process.execPath, ...FLAGS, ...inNetwork, runtimeClient], {
      cwd: env.LAMBDA_TASK_ROOT,
      env: { ...env, AWS_LAMBDA_RUNTIME_API: `127.0.0.1:${port}` },
      stdio: ["ignore", "pipe", "pipe"],
      // If a group has a frozen process when its shell exits, the kernel sends SIGHUP to all its members.
      detached: true,
    });
    this.#process = child;
    for (const input of [child.stdout, child.stderr]) createInterface({ input }).on("line", log);
    this.#closed = once(child, "close").then(
      ([code, signal]) => this.#end(new Error(`Runtime exited with ${signal ?? `code ${code}`}`)),
      (error) => this.#end(error),
    );
    await this.#freezeWhenIdle(this.#ended.signal);
  }

  async invoke(event: unknown, headers: Readonly<Record<string, string>>, timeout: AbortSignal): Promise<unknown> {
    const signal = AbortSignal.any([timeout, this.#ended.signal]);
    const answered = this.#waitFor("answer", signal);
    this.#process?.kill("SIGCONT");
    // Without a content type, the client crashes.
    this.#next?.writeHead(200, { ...headers, "content-type": "application/json" }).end(JSON.stringify(event));
    const [[hasFailed, body]] = await Promise.all([answered, this.#freezeWhenIdle(signal)]);
    if (hasFailed) throw new Error(body);
    if (Buffer.byteLength(body) > MAX_PAYLOAD_BYTES) throw new Error("Function.ResponseSizeTooLarge");
    return JSON.parse(body);
  }

  async stop(): Promise<void> {
    this.#end(new Error("the rehearsal has ended"));
    await this.#closed;
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { url = "" } = request;
    if (url.endsWith("/invocation/next")) return void this.#events.emit("next", response);
    const body = await text(request);
    if (url.endsWith("/init/error")) throw new Error(`the function can't start: ${body}`);
    this.#events.emit("answer", url.endsWith("/error"), body);
    response.writeHead(202).end();
  }

  async #freezeWhenIdle(signal: AbortSignal): Promise<void> {
    [this.#next] = await this.#waitFor("next", signal);
    this.#process?.kill("SIGSTOP");
  }

  #waitFor(name: "next" | "answer", signal: AbortSignal) {
    return once(this.#events, name, { signal }).catch(() => {
      this.#end(signal.reason);
      throw signal.reason;
    });
  }

  #end(reason: unknown): void {
    this.#ended.abort(reason);
    this.#process?.kill("SIGKILL");
    this.#api.close().closeAllConnections();
  }
}

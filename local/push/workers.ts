/** Runs a handler as Lambda does: one event at a time in each instance, which is ended at its timeout and replaced after a crash. */
import { once } from "node:events";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { Worker } from "node:worker_threads";

/** The fields of Lambda's context that are data. */
export interface CallFacts {
  readonly functionName: string;
  readonly deadlineMs: number;
}

/** Text, so that a bundled service needs no second file. It works as a script and as a module. */
const program = `(async () => {
  const { parentPort, workerData: { url, name } } = await import("node:worker_threads");
  const loaded = await import(url);
  const handler = loaded[name] ?? loaded.default?.[name];
  if (typeof handler !== "function") throw new Error("it exports no function named " + name);
  parentPort.on("message", async ({ event, facts }) => {
    try {
      const context = { ...facts, getRemainingTimeInMillis: () => Math.max(0, facts.deadlineMs - Date.now()) };
      parentPort.postMessage({ json: JSON.stringify(await handler(JSON.parse(event), context)) });
    } catch (error) {
      parentPort.postMessage({ error: { name: String(error?.name ?? "Error"), stack: String(error?.stack ?? error) } });
    }
  });
  parentPort.postMessage({});
})()`;

export class Workers {
  readonly #module: { readonly url: string; readonly name: string };
  readonly #env: NodeJS.ProcessEnv;
  readonly #onIdleError: (error: unknown) => void;
  readonly #all = new Set<Worker>();
  readonly #idle = new Set<Worker>();

  /** `module`: a path or a file URL, with `#name` for another export than `handler`. */
  constructor(module: string, env: NodeJS.ProcessEnv, onIdleError: (error: unknown) => void) {
    const [, file = "", name = "handler"] = /^(.*?)(?:#([\w$]+))?$/s.exec(module) ?? [];
    this.#module = { url: file.startsWith("file:") ? file : pathToFileURL(resolve(file)).href, name };
    this.#env = env;
    this.#onIdleError = onIdleError;
  }

  /** Throws if the module can't be loaded. */
  async warmUp(signal: AbortSignal): Promise<void> {
    this.#idle.add(await this.#start(signal));
  }

  async invoke(event: string, facts: CallFacts, signal: AbortSignal): Promise<unknown> {
    const worker = [...this.#idle].at(-1) ?? (await this.#start(signal));
    this.#idle.delete(worker);
    worker.postMessage({ event, facts });
    const { json = "null", error } = await answerOf(worker, signal);
    if (this.#all.has(worker)) this.#idle.add(worker);
    if (error !== undefined) throw error;
    return JSON.parse(json);
  }

  async stop(): Promise<void> {
    // Their exit is no error.
    this.#idle.clear();
    await Promise.all([...this.#all].map((worker) => worker.terminate()));
  }

  async #start(signal: AbortSignal): Promise<Worker> {
    const worker = new Worker(program, { eval: true, workerData: this.#module, env: this.#env });
    this.#all.add(worker);
    worker.on("error", (error) => this.#idle.delete(worker) && this.#onIdleError(error));
    worker.on("exit", (code) => {
      this.#all.delete(worker);
      worker.emit("error", new Error(`the function exited with code ${code}`));
    });
    await answerOf(worker, signal);
    return worker;
  }
}

async function answerOf(worker: Worker, signal: AbortSignal): Promise<{ json?: string; error?: object }> {
  try {
    return (await once(worker, "message", { signal }))[0];
  } catch (error) {
    await worker.terminate();
    throw error;
  }
}

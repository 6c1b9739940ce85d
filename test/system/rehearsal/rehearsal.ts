import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { endsWithin } from "../../../client/src/waiting.ts";
import { bundled } from "../cli/cairn.ts";
import { type Account, openAccount } from "./aws/account.ts";
import type { Assembly } from "./aws/assembly.ts";
import { inNetwork } from "./aws/execution.ts";
import { callApi } from "./aws/gateway.ts";
import { ADMINISTRATOR } from "./aws/iam.ts";
import { environmentOf, type Quotas } from "./aws/lambda.ts";
import { REGION } from "./aws/state.ts";
import { RULE, runRule } from "./aws/triggers.ts";

export interface Options extends Partial<Quotas> {
  /** Problems that the test provokes. */
  readonly tolerated?: RegExp;
}

interface Ran {
  /** The exit code, or the signal. */
  readonly ending: number | string | null;
  readonly out: string;
  readonly err: string;
}

/** Runs `work` in an empty account. Fails at the first problem there, without waiting for its consequences. */
export async function rehearse(work: (rehearsal: Rehearsal) => Promise<unknown>, options: Options = {}): Promise<void> {
  const { executions = 1_000, megabytes = 10_240 } = options;
  const account = await openAccount({ executions, megabytes });
  const ending = new AbortController();
  const problem = new Promise<never>((_, reject) => {
    account.state.report = (text) => options.tolerated?.test(text) || reject(new Error(text));
  });
  try {
    await Promise.race([problem, work(new Rehearsal(account, ending.signal))]);
  } catch (error) {
    console.error(account.log.slice(-20).join("\n"));
    throw error;
  } finally {
    ending.abort();
    await account.stop();
  }
}

/** What the account's administrator can do. */
export class Rehearsal {
  readonly account: Account;
  readonly #ended: AbortSignal;

  constructor(account: Account, ended: AbortSignal) {
    this.account = account;
    this.#ended = ended;
  }

  /** Also over an earlier one. Stacks that the assembly lacks stay. */
  deploy(assembly: Assembly): Promise<void> {
    return this.account.cloudFormation.deploy(assembly);
  }

  output(stack: string, name: string): string {
    const value = this.account.cloudFormation.stacks.get(stack)?.outputs[name];
    if (value === undefined) throw new Error(`${stack} has no output ${name}`);
    return value;
  }

  /** Calls the account's API, as in `call("GET /queues")`. Repeats the call after a 503, and throws at any other error. */
  async call<T>(line: string, body?: object, headers: Readonly<Record<string, string>> = {}): Promise<T> {
    const [method, url] = line.split(" ");
    const { ref, attributes } = this.#api;
    const all = {
      host: new URL(attributes.ApiEndpoint ?? "").host,
      authorization: `Credential=${ADMINISTRATOR}/20000101/${REGION}/execute-api/`,
      "content-type": "application/json",
      ...headers,
    };
    const reply = await this.until(`an answer to ${line}`, async () => {
      const answer = await callApi(this.account, ref, {
        method,
        url,
        headers: all,
        headersDistinct: Object.fromEntries(Object.entries(all).map(([name, value]) => [name, [value]])),
        socket: { destroyed: false },
        body: Buffer.from(JSON.stringify(body) ?? ""),
        requestId: randomUUID(),
      });
      return answer.status !== 503 && answer;
    });
    if (reply.status >= 300) throw new Error(`${line} was answered ${reply.status}: ${reply.body}`);
    return JSON.parse(reply.body.toString() || "null");
  }

  /** Runs a program of Node against the API, with the rights of a role. */
  run(role: string, args: readonly string[], more: NodeJS.ProcessEnv = {}): Promise<Ran> {
    const { port, gateway } = this.account;
    const env = { ...environmentOf(role, port, gateway), CAIRN_URL: this.#api.attributes.ApiEndpoint, ...more };
    return new Promise((resolve) => {
      const child = execFile(process.execPath, [...inNetwork, ...args], { env }, (_, out, err) =>
        resolve({ ending: child.signalCode ?? child.exitCode, out, err }),
      );
      // `cairn verify` survives the usual signal, to clean up.
      this.#ended.addEventListener("abort", () => child.kill("SIGKILL"));
    });
  }

  /** Runs `cairn verify`, which must pass. Returns the steps that it has skipped. */
  async verify(role: string): Promise<readonly unknown[]> {
    const verifying = this.run(role, [await bundled(), "verify", "--json", "--timeout", "4m"]);
    // Otherwise its timer would wait up to a minute.
    while (!(await endsWithin(2_000, verifying))) await this.runSchedules();
    const { ending, out, err } = await verifying;
    if (ending !== 0) throw new Error(`cairn verify failed:\n${out}${err}`);
    return JSON.parse(out).steps.filter(({ result }: { result: string }) => result !== "ok");
  }

  /** Runs each schedule now, besides its runs at its rate. */
  async runSchedules(): Promise<void> {
    await Promise.all(this.account.state.all(RULE).map((rule) => runRule(this.account, rule)));
  }

  /** Asks until there is a result. The default time lets a schedule make up for several lost events. */
  async until<T>(what: string, ask: () => T | Promise<T>, withinMs = 300_000): Promise<NonNullable<Exclude<T, false>>> {
    for (const endMs = Date.now() + withinMs; Date.now() < endMs; await sleep(100)) {
      this.#ended.throwIfAborted();
      const result = await ask();
      if (result) return result as NonNullable<Exclude<T, false>>;
    }
    throw new Error(`waited ${withinMs / 1_000} s for ${what}`);
  }

  get #api(): { readonly ref: string; readonly attributes: Readonly<Record<string, string>> } {
    const [api, ...others] = this.account.state.all("AWS::ApiGatewayV2::Api");
    if (api === undefined || others.length > 0) throw new Error("the account must have exactly one API");
    return api;
  }
}

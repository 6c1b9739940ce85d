import { randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from "node:fs";
import { cp } from "node:fs/promises";
import { devNull } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import type { Http2Server } from "../../../support/servers/http2.ts";
import { Execution } from "./execution.ts";
import type { Iam } from "./iam.ts";
import { type Deployed, REGION, SECRET_KEY, type State } from "./state.ts";

interface FunctionProperties {
  readonly Code: { readonly S3Key?: string; readonly ZipFile?: string };
  readonly Handler: string;
  readonly Runtime: string;
  readonly Role: string;
  readonly Timeout?: number;
  readonly MemorySize?: number;
  readonly Environment?: { readonly Variables?: Readonly<Record<string, string>> };
  readonly ReservedConcurrentExecutions?: number;
  readonly LoggingConfig?: { readonly LogGroup?: string; readonly LogFormat?: string };
}

type LambdaFunction = Deployed<FunctionProperties>;

export type Invoked =
  | { readonly kind: "returned"; readonly result: unknown }
  | { readonly kind: "failed"; readonly error: string }
  | { readonly kind: "throttled" };

export const FUNCTION = "AWS::Lambda::Function";

const METRIC_OR_INFO = /"_aws"|\bINFO\b/;

/** Runs each execution in a process of its own, one call at a time. */
export class Lambda {
  throttles = 0;
  /** The most calls that have run at the same time. */
  peak = 0;
  /** The errors and warnings that the functions have logged. */
  readonly log: string[] = [];
  /** Gets each call that has returned, with its function's `Handler`. */
  observe: (handler: string, event: unknown, result: unknown) => void = () => {};
  readonly #state: State;
  readonly #iam: Iam;
  readonly #options: LambdaOptions;
  readonly #running: LambdaFunction[] = [];
  /** An updated function is another key, and so starts cold. */
  readonly #idle = new Map<LambdaFunction, Execution[]>();
  readonly #executions: Execution[] = [];
  readonly #unpacked = new Map<string, Promise<string>>();
  readonly #stopping = new AbortController();

  constructor(state: State, iam: Iam, options: LambdaOptions) {
    this.#state = state;
    this.#iam = iam;
    this.#options = options;
    // The only packages that Lambda's runtime has for the code.
    mkdirSync(join(options.folder, "node_modules"));
    const sdk = fileURLToPath(new URL("../../../../node_modules/@aws-sdk", import.meta.url));
    symlinkSync(sdk, join(options.folder, "node_modules/@aws-sdk"));
  }

  get isIdle(): boolean {
    return this.#running.length === 0;
  }

  get quotas(): Quotas {
    return this.#options;
  }

  /** The executions that functions without a reservation share. */
  get unreserved(): number {
    return this.#state
      .all<FunctionProperties>(FUNCTION)
      .reduce((left, one) => left - (reservedFor(one) ?? 0), this.#options.executions);
  }

  async invoke(name: string, event: unknown): Promise<Invoked> {
    if (this.#stopping.signal.aborted) return { kind: "failed", error: "the rehearsal has ended" };
    const target = this.#state.find<FunctionProperties>(FUNCTION, name);
    if (target === undefined) return this.#failed(name, "there is no such function");
    const reserved = reservedFor(target);
    const rivals = this.#running.filter((one) =>
      reserved === undefined ? reservedFor(one) === undefined : one.ref === target.ref,
    );
    if (rivals.length >= (reserved ?? this.unreserved)) {
      this.throttles++;
      return { kind: "throttled" };
    }
    this.peak = Math.max(this.peak, this.#running.push(target));
    try {
      const result = await this.#run(target, event);
      this.observe(target.properties.Handler, event, result);
      return { kind: "returned", result };
    } catch (error) {
      return this.#failed(`${target.stack}/${target.id}`, String(Object(error).stack ?? error));
    } finally {
      this.#running.splice(this.#running.indexOf(target), 1);
    }
  }

  /** Like Lambda's queue of events, it repeats a throttled call after 1 s, 2 s and so on, until the event is too old. */
  async invokeQueued(name: string, event: unknown): Promise<Invoked> {
    const { ref } = this.#state.find(FUNCTION, name) ?? {};
    const config = this.#state.all("AWS::Lambda::EventInvokeConfig").find((one) => one.properties.FunctionName === ref);
    const untilMs = Date.now() + Number(config?.properties.MaximumEventAgeInSeconds ?? 6 * 3_600) * 1_000;
    for (let pauseMs = 1_000; ; pauseMs = Math.min(2 * pauseMs, 300_000)) {
      const invoked = await this.invoke(name, event);
      if (invoked.kind !== "throttled" || Date.now() + pauseMs > untilMs) return invoked;
      await sleep(pauseMs, undefined, { ref: false });
    }
  }

  /** Starts each deployed function once, and calls none. Returns why it can't start, by its handler. */
  async failedStarts(): Promise<Readonly<Record<string, string>>> {
    const failed: Record<string, string> = {};
    for (const target of this.#state.all<FunctionProperties>(FUNCTION)) {
      try {
        await (await this.#start(target)).stop();
      } catch (error) {
        failed[target.properties.Handler] = String(error);
      }
    }
    return failed;
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await Promise.allSettled(this.#unpacked.values());
    await Promise.all(this.#executions.map((execution) => execution.stop()));
  }

  #failed(name: string, error: string): Invoked {
    if (!this.#stopping.signal.aborted) this.#state.report(`${name} failed: ${error}`);
    return { kind: "failed", error };
  }

  async #run(target: LambdaFunction, event: unknown): Promise<unknown> {
    const idle = this.#idle.get(target) ?? [];
    this.#idle.set(target, idle);
    const execution = idle.pop() ?? (await this.#start(target));
    const { Timeout = 3 } = target.properties;
    const headers = {
      "Lambda-Runtime-Aws-Request-Id": randomUUID(),
      "Lambda-Runtime-Invoked-Function-Arn": String(target.attributes.Arn),
      "Lambda-Runtime-Deadline-Ms": String(Date.now() + Timeout * 1_000),
      "Lambda-Runtime-Trace-Id": `Root=1-00000000-${"1".repeat(24)};Parent=${"2".repeat(16)};Sampled=0`,
    };
    const timeout = AbortSignal.timeout(Timeout * 1_000);
    try {
      return await execution.invoke(event, headers, timeout);
    } catch (error) {
      throw timeout.aborted ? `timed out after ${Timeout} s` : error;
    } finally {
      if (!execution.hasEnded) idle.push(execution);
    }
  }

  /** A cold start does not count towards the timeout. */
  async #start(target: LambdaFunction): Promise<Execution> {
    const { Handler, Runtime, Role, Environment, LoggingConfig, MemorySize = 128 } = target.properties;
    const role = this.#state.find("AWS::IAM::Role", Role)?.ref ?? Role;
    const logGroup = this.#state.find("AWS::Logs::LogGroup", LoggingConfig?.LogGroup ?? "")?.attributes.Arn;
    // Without these, Lambda runs the function and loses its log.
    if (logGroup)
      for (const action of ["CreateLogStream", "PutLogEvents"]) this.#iam.allows(role, `logs:${action}`, logGroup);
    const env = {
      ...Environment?.Variables,
      ...environmentOf(role, this.#options.port, this.#options.gateway),
      AWS_EXECUTION_ENV: `AWS_Lambda_${Runtime}`,
      AWS_LAMBDA_FUNCTION_NAME: target.ref,
      AWS_LAMBDA_FUNCTION_VERSION: "$LATEST",
      AWS_LAMBDA_FUNCTION_MEMORY_SIZE: String(MemorySize),
      AWS_LAMBDA_LOG_GROUP_NAME: LoggingConfig?.LogGroup ?? `/aws/lambda/${target.ref}`,
      AWS_LAMBDA_LOG_STREAM_NAME: randomUUID(),
      AWS_LAMBDA_LOG_FORMAT: LoggingConfig?.LogFormat,
      TZ: ":UTC",
      LAMBDA_TASK_ROOT: await this.#unpack(target),
      _HANDLER: Handler,
    };
    this.#stopping.signal.throwIfAborted();
    const execution = new Execution();
    this.#executions.push(execution);
    await execution.start(env, (line) => {
      if (!METRIC_OR_INFO.test(line)) this.log.push(`${target.ref}: ${line}`);
    });
    return execution;
  }

  /** A copy, because code in the repository would find its packages. */
  #unpack({ folder, properties: { Code } }: LambdaFunction): Promise<string> {
    const { S3Key = "", ZipFile } = Code;
    const copy = async (): Promise<string> => {
      const root = mkdtempSync(join(this.#options.folder, "task-"));
      if (ZipFile !== undefined) writeFileSync(join(root, "index.js"), ZipFile);
      else await cp(join(folder, `asset.${S3Key.replace(/\.zip$/, "")}`), root, { recursive: true });
      return root;
    };
    const root = this.#unpacked.get(ZipFile ?? S3Key) ?? copy();
    this.#unpacked.set(ZipFile ?? S3Key, root);
    return root;
  }
}

export interface Quotas {
  /** The account's limit of concurrent executions. */
  readonly executions: number;
  /** The most memory that a function may have. */
  readonly megabytes: number;
}

interface LambdaOptions extends Quotas {
  /** Of the rehearsal's server. */
  readonly port: number;
  readonly gateway: Http2Server;
  /** An empty folder. */
  readonly folder: string;
}

const reservedFor = ({ properties }: LambdaFunction): number | undefined => properties.ReservedConcurrentExecutions;

/** Where code that has loaded `network.mjs` finds a database of the test, at that database's port. */
export const DATABASE_HOST = "database.invalid";

/** For code that has loaded `network.mjs`, and calls as this role. */
export const environmentOf = (role: string, port: number, gateway?: Http2Server): Record<string, string> => ({
  AWS_REGION: REGION,
  AWS_ACCESS_KEY_ID: role,
  AWS_SECRET_ACCESS_KEY: SECRET_KEY,
  AWS_SESSION_TOKEN: "rehearsal",
  // The developer's own settings must not apply.
  AWS_CONFIG_FILE: devNull,
  AWS_SHARED_CREDENTIALS_FILE: devNull,
  AWS_EC2_METADATA_DISABLED: "true",
  REHEARSAL_PORT: String(port),
  ...(gateway && { REHEARSAL_GATEWAY_PORT: String(gateway.port), REHEARSAL_CERTIFICATE: gateway.certificate }),
});

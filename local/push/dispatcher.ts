import { setMaxListeners } from "node:events";
import { fetchOverHttp1 } from "../../client/src/http/transport.ts";
import { ringAll } from "../../shared/broker/push/ring.ts";
import { subscribe, unsubscribe } from "../../shared/broker/push/subscriptions.ts";
import { pushedQueues, tick } from "../../shared/broker/push/tick.ts";
import { isName, NAME_SHAPE } from "../../shared/domain/name.ts";
import { defaultPush, type Push, type Target } from "../../shared/domain/push.ts";
import { ignoreUnavailable, Outage } from "../../shared/domain/refusal.ts";
import { createTargets } from "../../shared/edge/push/targets.ts";
import { functionSeconds, pushDispatcher } from "../../shared/resources.ts";
import type { CallScope, Service, ServiceParts } from "../../shared/runtime/service.ts";
import { type Log, withLog, withoutLogFields } from "../../shared/telemetry/log.ts";
import type { Dispatcher, Targets, WakeUps } from "../../shared/transport/port.ts";
import type { SharedTokens } from "../access/shared-tokens.ts";
import type { Tokens } from "../access/tokens.ts";
import { contextOf, handlersOf } from "../handlers.ts";
import { oneLine, StartFailure } from "../start-failure.ts";
import { withinMs } from "../within.ts";
import { LocalFunctions, type PushHandler } from "./functions.ts";
import { type Admission, localSenders } from "./senders.ts";
import { SharedQueues } from "./shared-queues.ts";

export interface PushOptions extends Admission {
  /** By queue. */
  readonly push?: Readonly<Record<string, PushHandler>> | undefined;
  /** Of modules. Default: that of this process. */
  readonly env?: NodeJS.ProcessEnv;
  readonly log: Log;
  /** Without them, the service needs no token. */
  readonly tokens?: Tokens | undefined;
  readonly sharedTokens?: SharedTokens | undefined;
}

const owner = "cairn start --push";

/** For settling the messages of calls that were ended. */
const settleMs = 1_500;

/** Wakes the processes that look for unattended queues. No queue has a space in its name. */
export const unattended = "unattended queues";
const lookEveryMs = 1_000;

/** Runs the dispatcher's handler in this process, where AWS would invoke a function. */
export class LocalDispatcher implements Dispatcher {
  readonly presets = new Map<string, Push>();
  readonly #options: PushOptions;
  readonly #wakeUps: WakeUps | undefined;
  readonly #ending = new AbortController();
  readonly #functions: LocalFunctions;
  readonly #targets: Targets;
  /** With their queues. */
  readonly #runs = new Map<Promise<unknown>, string>();
  /** Only between `start` and `stop`. The next start makes up for other bells. */
  #service: Service | undefined;
  /** Undefined if the store has no other process. */
  readonly #shared: SharedQueues | undefined;
  #watching: Promise<void> | undefined;

  constructor(
    options: PushOptions,
    { wakeUps, isShared }: Pick<ServiceParts, "wakeUps"> & { readonly isShared?: boolean },
  ) {
    const { signal } = this.#ending;
    setMaxListeners(0, signal);
    this.#options = options;
    this.#wakeUps = wakeUps;
    this.#shared = isShared ? new SharedQueues(this.presets) : undefined;
    this.#functions = new LocalFunctions(options.log, signal);
    const senders = localSenders(options, (url, request) =>
      fetchOverHttp1(url, { ...request, signal: AbortSignal.any([signal, request.signal ?? signal]) }),
    );
    this.#targets = createTargets({ ...senders, functions: this.#functions });
    for (const queue of Object.keys(options.push ?? {})) {
      if (!isName(queue)) throw new StartFailure(`cannot push "${queue}": the name of a queue ${NAME_SHAPE}`);
      this.presets.set(queue, { ...defaultPush, target: { function: queue }, owner });
    }
  }

  /** Call when the service answers at `url`: a module may use it while it loads. */
  async start(service: Service, url: string): Promise<void> {
    const { push = {}, log, tokens, sharedTokens } = this.#options;
    const envOf = (queue: string): NodeJS.ProcessEnv => ({
      ...(this.#options.env ?? process.env),
      CAIRN_URL: url,
      // No name in a token file has a colon.
      ...(tokens && { CAIRN_TOKEN: tokens.issue(`push:${queue}`) }),
    });
    const functions = Object.entries(push).map(([queue, handler]) => ({ queue, handler, env: envOf(queue) }));
    await sharedTokens?.publish();
    await Promise.all(functions.map(({ queue, handler, env }) => this.#functions.add(queue, handler, env)));
    await withLog(log, async () => {
      const context = openCall(service);
      await this.#applyPresets(context);
      this.#service = service;
      // In a shared store, a dispatcher that seems awake may be that of a living process.
      await tick(context, this.#shared === undefined);
      await context.drain();
      this.#watching = this.#shared && this.#watch(this.#shared);
    });
  }

  check(target: Target): Promise<string | undefined> {
    return this.#targets.check(target);
  }

  async ring(queue: string): Promise<void> {
    if (this.#service === undefined) return;
    const run = this.#dispatch(this.#service, queue)
      .catch((error) => {
        if (!(error instanceof Outage))
          this.#options.log(`${pushDispatcher.lambda} failed for queue ${queue}: ${oneLine(error)}`);
      })
      .finally(() => this.#runs.delete(run));
    this.#runs.set(run, queue);
  }

  /** Calls that run longer than `graceMs` are ended, and their messages return. */
  async stop(graceMs: number): Promise<void> {
    const [service, queues] = [this.#service, [...this.#runs.values()]];
    this.#service = undefined;
    for (const queue of this.#watching ? [unattended, ...queues] : queues) this.#wakeUps?.wake(queue, "message");
    const ended = Promise.all(this.#runs.keys());
    await withinMs<unknown>(graceMs, ended, () => {});
    this.#ending.abort();
    await withinMs<unknown>(settleMs, ended, () => {});
    // These bells stay unanswered here, so another process goes on with the queues.
    const handedOver = this.#shared && service && withLog(this.#options.log, () => ringAll(openCall(service), queues));
    await Promise.all([
      this.#functions.stop(),
      withinMs<unknown>(settleMs, Promise.all([handedOver, this.#watching]), () => {}),
    ]);
  }

  async #dispatch(service: Service, queue: string): Promise<unknown> {
    if (this.#shared !== undefined && !(await this.#shared.mayPush(openCall(service), queue))) {
      return this.#wakeUps?.wake(unattended, "message");
    }
    const { lambda, timeoutSeconds } = pushDispatcher;
    const isOver = (): boolean => this.#service === undefined || this.#shared?.isForeign(queue) === true;
    const handler = await handlersOf({ service, targets: this.#targets })(lambda);
    return withoutLogFields(() => handler({ queue }, contextOf(lambda, timeoutSeconds * 1_000, isOver)));
  }

  /** Until the stop, does what the other processes can't do, or have left. */
  async #watch(shared: SharedQueues): Promise<void> {
    const waiter = this.#wakeUps?.watch(unattended);
    const look = async (context: CallScope): Promise<void> => {
      await shared.subscribeNew(context);
      const running = new Set(this.#runs.values());
      for (const queue of await shared.findUnattended(context)) if (!running.has(queue)) await this.ring(queue);
      await context.drain();
    };
    while (waiter !== undefined && this.#service !== undefined) {
      await look(openCall(this.#service))
        .catch(ignoreUnavailable)
        .catch((error) => this.#options.log(`cannot look for queues to push: ${oneLine(error)}`));
      await waiter.wait(lookEveryMs, false);
    }
    waiter?.close(false);
  }

  async #applyPresets(context: CallScope): Promise<void> {
    for (const queue of await pushedQueues(context)) {
      if (this.#shared === undefined) {
        if (!this.presets.has(queue)) await unsubscribe(context, queue, owner);
      } else if (!(await this.#shared.mayPush(context, queue))) {
        this.#options.log(
          `queue ${queue} is left to the processes that have its function. If there are none, remove its subscription`,
          "info",
        );
      }
    }
    for (const [queue, { target }] of this.presets) {
      const refusal = await subscribe(context, queue, { target, owner });
      if (refusal?.refusal === "not-found")
        this.#options.log(`queue ${queue} will be pushed once it is created`, "info");
      else if (refusal !== undefined) throw new StartFailure(`cannot push ${queue}: ${refusal.detail}`);
    }
  }
}

const openCall = (service: Service): CallScope => service.openCall(() => functionSeconds * 1_000);

import type * as api from "../../../client/src/api.ts";
import { type Fetch, fetchFrom } from "./fetch.ts";
import { type Answer, type Request, send } from "./http.ts";
import type {
  AttachedSession,
  BindingInput,
  BranchView,
  Delivery,
  Enqueued,
  LeasePage,
  MessageInput,
  MessagePage,
  QueueSettings,
  QueueStats,
  QueueView,
  RecoverPage,
  RecoveryReport,
  Settled,
  Work,
  XaAnswer,
} from "./shapes.ts";

/** The context headers that a client sends with every call. */
export interface Context {
  readonly session?: string;
  readonly epoch?: number;
  readonly xid?: string;
  /** `Prefer: respond-async`. */
  readonly prefersAsync?: boolean;
}

export interface StartFlags {
  readonly join?: boolean;
  readonly resume?: boolean;
  readonly timeoutSeconds?: number;
}

type RouteCalls = ReturnType<typeof queueCalls> &
  ReturnType<typeof exchangeCalls> &
  ReturnType<typeof deliveryCalls> &
  ReturnType<typeof sessionCalls> &
  ReturnType<typeof branchCalls>;

export interface Client extends RouteCalls {
  readonly context: Context;
  /** Any request at all, for what the typed calls cannot say. */
  readonly call: Call;
  health(): Promise<Answer<api.Health>>;
  recovery(cursor?: string): Promise<Answer<RecoveryReport>>;
  storeStatus(): Promise<Answer<api.StoreStatus>>;
  /** The same client in another context; what is not named stays as it is. */
  with(more: Context): Client;
  /** The same client working in branch `xid`: its message calls carry the `Xid` header. */
  within(xid: string): Client;
  /** The same client, whose calls are stored as commands of its session; `deferred` tells their ids. */
  readonly later: Client;
  /** Attaches (or resumes) the session and answers a client that speaks in it. */
  attached(session: string, timeoutSeconds?: number): Promise<Client>;
}

/**
 * A client of every route of the API. `baseUrl` may be a function, so that a client (and the sessions made from it)
 * outlives a restart that moves the service to another port. Each call answers what came back, refusals included.
 */
export function client(baseUrl: string | (() => string), context: Context = {}): Client {
  return clientOf(fetchFrom(baseUrl), context);
}

/** The same, of a service that is reached so. */
export function clientOf(fetch: Fetch, context: Context = {}): Client {
  const call = <Body = unknown>(method: string, path: string, request: Omit<Request, "method" | "path"> = {}) =>
    send<Body>(fetch, {
      ...request,
      method,
      path,
      headers: { ...contextHeaders(context), ...request.headers },
    });
  return {
    context,
    call,
    ...queueCalls(call),
    ...exchangeCalls(call),
    ...deliveryCalls(call),
    ...sessionCalls(call),
    ...branchCalls(call),
    health: () => call<api.Health>("GET", "/health"),
    recovery: (cursor) => call<RecoveryReport>("POST", "/recovery", { body: given({ cursor }) }),
    storeStatus: () => call<api.StoreStatus>("GET", "/store/status"),
    with: (more) => clientOf(fetch, { ...context, ...more }),
    within: (xid) => clientOf(fetch, { ...context, xid }),
    get later() {
      return clientOf(fetch, { ...context, prefersAsync: true });
    },
    async attached(session, timeoutSeconds) {
      const { epoch } = (await sessionCalls(call).attach(session, timeoutSeconds)).body;
      return clientOf(fetch, { session, epoch });
    },
  };
}

export type Call = <Body = unknown>(
  method: string,
  path: string,
  request?: Omit<Request, "method" | "path">,
) => Promise<Answer<Body>>;

function queueCalls(call: Call) {
  const get = (queue: string) => call<QueueView>("GET", `/queues/${queue}`);
  return {
    /** Without a dead-letter queue, unless the test names one. */
    declare: (queue: string, settings?: QueueSettings) =>
      call<QueueView>("PUT", `/queues/${queue}`, { body: { deadLetterQueue: null, ...settings } }),
    changeQueue: (queue: string, settings: QueueSettings) =>
      call<QueueView>("PATCH", `/queues/${queue}`, { body: settings }),
    getQueue: get,
    stats: async (queue: string): Promise<QueueStats> => (await get(queue)).body.stats,
    listQueues: (query: { prefix?: string; limit?: number; cursor?: string | undefined } = {}) =>
      call<api.QueuePage>("GET", `/queues${queryString(query)}`),
    deleteQueue: (queue: string, query: { ifEmpty?: boolean; ifUnused?: boolean; force?: boolean } = {}) =>
      call("DELETE", `/queues/${queue}${queryString(query)}`),
    purge: (queue: string, sequences?: readonly string[], state?: string) =>
      call<api.Purged>("POST", `/queues/${queue}/purge`, { body: given({ sequences, state }) }),
    leases: (queue: string, query: { limit?: number; cursor?: string | undefined } = {}) =>
      call<LeasePage>("GET", `/queues/${queue}/leases${queryString(query)}`),
    summary: (queue: string, query: Readonly<Record<string, string>> = {}) =>
      call<api.Summary>("GET", `/queues/${queue}/messages/summary${queryString(query)}`),
    runs: (queue: string, query: Readonly<Record<string, string>> = {}) =>
      call<api.RunPage>("GET", `/queues/${queue}/runs${queryString(query)}`),
    runSummary: (queue: string, query: Readonly<Record<string, string>> = {}) =>
      call<api.Summary>("GET", `/queues/${queue}/runs/summary${queryString(query)}`),
    chart: (queue: string, query: { since?: string; stepMinutes?: number } = {}) =>
      call<api.Chart>("GET", `/queues/${queue}/chart${queryString(query)}`),
    endLeases: (queue: string, sequences: readonly string[]) =>
      call<api.EndedLeases>("POST", `/queues/${queue}/leases/end`, { body: { sequences } }),
    endDelays: (queue: string, sequences: readonly string[]) =>
      call<api.EndedDelays>("POST", `/queues/${queue}/delays/end`, { body: { sequences } }),
    findKey: (queue: string, key: string) =>
      call<api.KeyedMessages>("GET", `/queues/${queue}/keys${queryString({ key })}`),
    outcome: (queue: string, key: string, query: { job?: string | undefined; waitSeconds?: number } = {}) =>
      call<api.JobOutcome>("GET", `/queues/${queue}/outcomes${queryString({ key, ...query })}`),
    removeKey: (queue: string, key: string, headers: Readonly<Record<string, string>> = {}) =>
      call<api.Removed>("DELETE", `/queues/${queue}/keys${queryString({ key })}`, { headers }),
    redrive: (queue: string, to?: string, sequences?: readonly string[]) =>
      call<api.Redriven>("POST", `/queues/${queue}/redrive`, {
        body: given({ to, sequences }),
      }),
    browse: (
      queue: string,
      query: {
        messageId?: string;
        state?: string;
        after?: string | undefined;
        limit?: number;
        cursor?: string | undefined;
      } = {},
    ) => call<MessagePage>("GET", `/queues/${queue}/messages${queryString(query)}`),
    enqueue: (queue: string, messages: readonly MessageInput[], headers: Readonly<Record<string, string>> = {}) =>
      call<Enqueued>("POST", `/queues/${queue}/messages`, { body: { messages }, headers }),
    acquire: (
      queue: string,
      body: {
        maxMessages?: number;
        maxPerGroup?: number;
        isolate?: boolean;
        waitSeconds?: number;
        leaseSeconds?: number;
        settle?: "explicit" | "none";
        ahead?: boolean;
        accept?: readonly string[];
      } = {},
    ) => call<{ deliveries: readonly Delivery[] }>("POST", `/queues/${queue}/deliveries`, { body }),
  };
}

function exchangeCalls(call: Call) {
  return {
    declareExchange: (exchange: string, body: { type: string; alternateExchange?: string | null }) =>
      call<api.Exchange>("PUT", `/exchanges/${exchange}`, { body }),
    getExchange: (exchange: string) => call<api.ExchangeWithStats>("GET", `/exchanges/${exchange}`),
    deleteExchange: (exchange: string) => call("DELETE", `/exchanges/${exchange}`),
    bind: (exchange: string, body: BindingInput) =>
      call<api.Binding>("PUT", `/exchanges/${exchange}/bindings`, { body }),
    listBindings: (exchange: string, query: { limit?: number; cursor?: string | undefined } = {}) =>
      call<api.BindingPage>("GET", `/exchanges/${exchange}/bindings${queryString(query)}`),
    unbind: (exchange: string, query: { queue: string; bindingKey?: string }) =>
      call("DELETE", `/exchanges/${exchange}/bindings${queryString(query)}`),
    publish: (
      exchange: string,
      messages: readonly MessageInput[],
      body: { routingKey?: string; mandatory?: boolean } = {},
      headers: Readonly<Record<string, string>> = {},
    ) => call<Enqueued>("POST", `/exchanges/${exchange}/messages`, { body: { messages, ...body }, headers }),
  };
}

function deliveryCalls(call: Call) {
  return {
    accept: (deliveryIds: readonly string[], more: Pick<Work, "results"> = {}) =>
      call<Settled>("POST", "/deliveries/accept", { body: { deliveryIds, ...more } }),
    release: (
      deliveryIds: readonly string[],
      more: { delaySeconds?: number; backoff?: boolean; countDelivery?: boolean; reason?: string } & Pick<
        Work,
        "results"
      > = {},
    ) => call<Settled>("POST", "/deliveries/release", { body: { deliveryIds, ...more } }),
    reject: (deliveryIds: readonly string[], reason?: string, unreadable?: boolean) =>
      call<Settled>("POST", "/deliveries/reject", { body: given({ deliveryIds, reason, unreadable }) }),
    extend: (deliveryIds: readonly string[], leaseSeconds: number) =>
      call<Settled>("POST", "/deliveries/extend", { body: { deliveryIds, leaseSeconds } }),
  };
}

function sessionCalls(call: Call) {
  const put = (session: string, timeoutSeconds?: number) =>
    call<AttachedSession>("PUT", `/sessions/${session}`, { body: given({ timeoutSeconds }) });
  return {
    /** Attach or resume. On a client with an epoch in its context this call is a keep-alive. */
    attach: put,
    /** Keep alive: send it from a client that has the session's epoch in its context. */
    keepAlive: put,
    getSession: (session: string) => call<api.Session>("GET", `/sessions/${session}`),
    listSessions: (query: { prefix?: string; limit?: number; cursor?: string | undefined } = {}) =>
      call<api.SessionPage>("GET", `/sessions${queryString(query)}`),
    detach: (session: string) => call("DELETE", `/sessions/${session}`),
    completions: (session: string, query: { after?: string; waitSeconds?: number } = {}) =>
      call<api.Completions>("GET", `/sessions/${session}/completions${queryString(query)}`),
    sync: (session: string, waitSeconds?: number) =>
      call<api.Synced>("POST", `/sessions/${session}/sync`, { body: given({ waitSeconds }) }),
  };
}

function branchCalls(call: Call) {
  const verb = <Body>(xid: string, name: string, body?: unknown) =>
    call<Body>("POST", `/dtx/${xid}/${name}`, body === undefined ? {} : { body });
  const recoverPage = (query: { limit?: number; cursor?: string | undefined } = {}) =>
    call<RecoverPage>("GET", `/dtx${queryString({ state: "prepared", ...query })}`);
  const activePage = (query: { limit?: number; cursor?: string | undefined; xidPrefix?: string } = {}) =>
    call<api.ActivePage>("GET", `/dtx${queryString({ state: "active", ...query })}`);
  return {
    start: (xid: string, flags?: StartFlags) => verb<XaAnswer>(xid, "start", flags),
    end: (xid: string, flags?: { fail?: boolean; suspend?: boolean }) => verb<XaAnswer>(xid, "end", flags),
    prepare: (xid: string, work?: Work) => verb<XaAnswer>(xid, "prepare", work),
    commit: (xid: string, flags?: { onePhase?: boolean; runs?: readonly object[] } & Work) =>
      verb<XaAnswer>(xid, "commit", flags),
    rollback: (
      xid: string,
      flags?: {
        delaySeconds?: number;
        backoff?: boolean;
        countDelivery?: boolean;
        reason?: string;
        startedAfterMs?: number;
      },
    ) => verb<XaAnswer>(xid, "rollback", flags),
    forget: (xid: string) => verb(xid, "forget"),
    heuristic: (xid: string, outcome: "commit" | "rollback", reason = "the operator decided") =>
      verb<XaAnswer>(xid, "heuristic", { outcome, reason }),
    getTimeout: (xid: string) => call<api.Timeout>("GET", `/dtx/${xid}/timeout`),
    setTimeout: (xid: string, timeoutSeconds: number) =>
      call<api.Timeout>("PUT", `/dtx/${xid}/timeout`, { body: { timeoutSeconds } }),
    getBranch: (xid: string) => call<BranchView>("GET", `/dtx/${xid}`),
    recoverPage,
    activePage,
    /** Every page of recover, in the order given, at most 1,000 pages. */
    async recover(limit?: number): Promise<RecoverPage["branches"][number][]> {
      const branches: RecoverPage["branches"][number][] = [];
      let cursor: string | undefined;
      for (let page = 0; page < 1000; page += 1) {
        const { body } = await recoverPage(given({ limit, cursor }));
        branches.push(...body.branches);
        cursor = body.cursor;
        if (cursor === undefined) return branches;
      }
      throw new Error("recover did not end within 1,000 pages");
    },
  };
}

export function contextHeaders(context: Context): Record<string, string> {
  return {
    ...(context.session === undefined ? {} : { session: context.session }),
    ...(context.epoch === undefined ? {} : { "session-epoch": String(context.epoch) }),
    ...(context.xid === undefined ? {} : { xid: context.xid }),
    ...(context.prefersAsync === true ? { prefer: "respond-async" } : {}),
  };
}

/** The fields that have a value. */
function given<T extends object>(fields: T): { [K in keyof T]: Exclude<T[K], undefined> } {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as {
    [K in keyof T]: Exclude<T[K], undefined>;
  };
}

function queryString(query: Readonly<Record<string, string | number | boolean | undefined>>): string {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) if (value !== undefined) parameters.set(name, String(value));
  return parameters.size === 0 ? "" : `?${parameters}`;
}

/** The id of a call that was stored as a command. */
export const deferred = (answer: Answer<unknown>): string => {
  const { commandId } = answer.body as Partial<api.Command>;
  if (answer.status !== 202 || commandId === undefined) throw new Error(`not stored: ${JSON.stringify(answer)}`);
  return commandId;
};

/** What the sweep combines. The statements are not listed here: it takes them from an undisturbed run. */
import { advisedTimeouts } from "../../support/advised-timeouts.ts";
import { byDialect } from "../support/sql/database.ts";

export const POOL_SIZE = 2;
/** The order of a nested transaction that is always rolled back. */
export const UNDONE = "undone";
/** The value of each timeout that an application can choose freely. No timer of the client or a driver has it by default. */
export const TIMEOUT_MS = 260;
/**
 * The manual's timeouts, scaled so that the shortest has that value. The idle timeout is not scaled: it would end open transactions
 * before the checks see them, and on a busy machine just as another caller takes the connection.
 */
export const ADVISED = {
  ...advisedTimeouts(["statement_timeout", TIMEOUT_MS]),
  idle_in_transaction_session_timeout: advisedTimeouts().idle_in_transaction_session_timeout,
};
/** A function's time. The client aborts its handler 600 ms before the end. */
export const FUNCTION_MS = 1_100;

/** A brief stall outlasts a statement's timeout, but not that of the ROLLBACK behind it. A lock makes the server itself wait. */
export type FaultKind =
  | "stalled request"
  | "stalled answer"
  | "briefly stalled request"
  | "lock"
  | "reset before the server"
  | "reset after the server";

export const STALLS = ["stalled request", "stalled answer"] as const;
export const RESETS = ["reset before the server", "reset after the server"] as const;

interface TimeoutRule {
  /** A stall lasts two and a half times so long, unless the call returns first. */
  readonly ms: number;
  readonly faults: readonly FaultKind[];
  /** The statements to which it applies, if not to all. */
  readonly at?: RegExp;
  /** It is no plain timer of the application's process, so it can also fire outside the call, if the machine is busy. */
  readonly isShared?: true;
}

const ofDriver: TimeoutRule = {
  ms: TIMEOUT_MS,
  faults: [...STALLS, "briefly stalled request", "lock"],
};
const ofCall: TimeoutRule = { ms: TIMEOUT_MS, faults: [...STALLS, "lock"] };

const rules = {
  query_timeout: ofDriver,
  "advised timeouts": { ...ofDriver, ms: ADVISED.query_timeout, isShared: true },
  lock_wait_timeout: { ms: 1_000, faults: ["lock"], isShared: true },
  "Prisma's timeout": ofCall,
  // knex waits 5 s for its ROLLBACK.
  "knex's timeout": { ...ofDriver, ms: 2_200, at: /orders/ },
  "knex's timeout with cancel": { ...ofDriver, ms: 2_200, at: /orders/ },
  // mysql2 takes its timer from `node:timers`, where the application's clock doesn't hold it.
  "mysql2's timeout": { ...ofDriver, at: /orders/, isShared: true },
  "retry and query_timeout": { ...ofDriver, faults: [...STALLS, ...RESETS] },
  // The watchdog gives an answer one more second. With this timeout, a second fault can be a stall after a reset.
  databaseTimeoutMs: { ms: 700, faults: [...STALLS, ...RESETS], isShared: true },
  signal: ofCall,
  handlerTimeoutSeconds: ofCall,
  "remaining time": { ...ofCall, ms: FUNCTION_MS },
  "outboxWaitMs of 1 s": { ...ofCall, ms: 1_000 },
} satisfies Record<string, TimeoutRule>;

export type Timeout = keyof typeof rules;
export const timeouts: Readonly<Record<Timeout, TimeoutRule>> = rules;

export interface Flow {
  readonly call: "transaction" | "within" | "flush" | "consume" | "handler";
  /** Those of the client. The adapter's own are added. */
  readonly timeouts: readonly Timeout[];
  readonly outbox?: true;
  /** The order has a nested transaction, whose failure is caught. Another one before it is always rolled back. */
  readonly nests?: true;
  /** The process is frozen when the call returns, and its database is behind a pooler. */
  readonly isFunction?: true;
  /** The handler is that of a long job, and sells in its last step. */
  readonly isLong?: true;
  /** A recovery is due, which a function runs after its commit. */
  readonly recovers?: true;
}

const allFlows = {
  "two phases": { call: "transaction", timeouts: ["databaseTimeoutMs", "signal"] },
  outbox: { call: "transaction", timeouts: ["databaseTimeoutMs", "signal"], outbox: true },
  savepoints: { call: "transaction", timeouts: ["databaseTimeoutMs"], nests: true },
  "hand-over": { call: "flush", timeouts: ["databaseTimeoutMs"], outbox: true },
  consumer: { call: "consume", timeouts: ["databaseTimeoutMs", "handlerTimeoutSeconds"] },
  "long job": { call: "consume", timeouts: ["databaseTimeoutMs", "handlerTimeoutSeconds"], isLong: true },
  "long job with outbox": { call: "consume", timeouts: ["databaseTimeoutMs"], outbox: true, isLong: true },
  within: { call: "within", timeouts: ["databaseTimeoutMs"], outbox: true },
  "function with two phases": { call: "transaction", timeouts: ["databaseTimeoutMs", "signal"], isFunction: true },
  "function with outbox": { call: "transaction", timeouts: ["outboxWaitMs of 1 s"], outbox: true, isFunction: true },
  "function with recovery": { call: "transaction", timeouts: ["remaining time"], isFunction: true, recovers: true },
  "pushed function": { call: "handler", timeouts: ["remaining time", "handlerTimeoutSeconds"], isFunction: true },
  "pushed long job": {
    call: "handler",
    timeouts: ["databaseTimeoutMs", "remaining time"],
    isFunction: true,
    isLong: true,
  },
} satisfies Record<string, Flow>;

export type FlowName = keyof typeof allFlows;
export const flows: Readonly<Record<FlowName, Flow>> = allFlows;

const usual = ["query_timeout", "advised timeouts"] as const;

/** Each adapter with the timeouts that its users set. */
const onPostgres = {
  pg: usual,
  drizzle: usual,
  "drizzle on postgres.js": usual,
  knex: [...usual, "knex's timeout", "knex's timeout with cancel"],
  Kysely: usual,
  "Kysely without pool": usual,
  "postgres.js": usual,
  Prisma: [...usual, "Prisma's timeout"],
  "Prisma without pool": [...usual, "Prisma's timeout"],
  Sequelize: [...usual, "retry and query_timeout"],
  TypeORM: usual,
} as const;

const onMysql = {
  mysql2: ["mysql2's timeout", "lock_wait_timeout"],
  "knex on mysql2": [],
  "drizzle on mysql2": [],
  "Prisma on mariadb": ["Prisma's timeout"],
  "Prisma on mariadb with useTextProtocol": ["Prisma's timeout"],
} as const;

export type AdapterName = keyof typeof onPostgres | keyof typeof onMysql;
const timeoutsOf: Readonly<Record<AdapterName, readonly Timeout[]>> = { ...onPostgres, ...onMysql };

export const adapterNames = Object.keys(byDialect<object>({ postgres: onPostgres, mysql: onMysql })) as AdapterName[];

/** On MySQL, the client has no adapters for ORMs. It only sends in their transactions. */
export const flowsOf = (adapter: AdapterName): readonly FlowName[] => {
  const all = Object.keys(flows) as FlowName[];
  if (adapter in onPostgres) return all;
  return adapter === "mysql2" ? all.filter((flow) => flow !== "within") : ["within"];
};

/** These have the statements of other flows, so they need no second sweep with the adapter's timeouts. */
const REPEATING: readonly FlowName[] = ["function with recovery", "long job with outbox", "pushed long job"];

export const timeoutsIn = (adapter: AdapterName, flow: FlowName): readonly Timeout[] => [
  ...flows[flow].timeouts,
  ...(REPEATING.includes(flow) ? [] : timeoutsOf[adapter]),
];

/** A statement of a run. */
export interface Statement {
  /** Its text, shortened, and without what differs between runs. */
  readonly label: string;
  /** How often the run has sent it so far, with this one. */
  readonly count: number;
}

export interface Fault extends Statement {
  readonly kind: FaultKind;
}

/** Without a timeout and a fault, this is the undisturbed run. A second fault counts its statement from the first fault on. */
export interface Case {
  readonly adapter: AdapterName;
  readonly flow: FlowName;
  readonly timeout?: Timeout;
  readonly faults: readonly Fault[];
}

export const nameOf = ({ adapter, flow, timeout, faults }: Case): string =>
  [
    adapter,
    flow,
    timeout ?? "undisturbed",
    ...faults.map(({ kind, label, count }) => `${kind} at ${label} #${count}`),
  ].join(" / ");

export function caseOf(name: string): Case {
  const [adapter, flow, timeout, ...faults] = name.split(" / ");
  const faultOf = (text: string) => {
    const [, kind, label, count] = /^(.*?) at (.*) #(\d+)$/.exec(text) ?? [];
    return { kind, label, count: Number(count) };
  };
  return { adapter, flow, timeout, faults: faults.map(faultOf) } as Case;
}

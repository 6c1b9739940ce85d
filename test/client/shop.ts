import { randomUUID } from "node:crypto";
import type pg from "pg";
import { type MockInstance, vi } from "vitest";
import type { PgClient, PgPool } from "../../client/src/databases/postgres/adapters/pg.ts";
import type { PostgresOptions } from "../../client/src/databases/postgres/participant.ts";
import { Cairn, type Outgoing } from "../../client/src/index.ts";
import type { Database } from "../../client/src/postgres.ts";
import type { QueueSettings } from "../../client/src/queues/queue.ts";
import { useService } from "../support/service.ts";
import { onTestFinished, runningTest } from "./side-by-side.ts";
import { driver, isPostgres } from "./sql/database.ts";
import { useSqlServer } from "./sql/server.ts";

export { insert } from "./sql/statements.ts";

/** Gives each test a queue, and a schema of the same name with the table `orders`. */
export function useShops(service = useService()) {
  const server = useSqlServer();
  return async (queueSettings: Partial<QueueSettings> = {}) => {
    const name = `t${randomUUID().replaceAll("-", "")}`;
    const cairn = new Cairn({ url: service.baseUrl });
    const queue = cairn.queue(name);
    await queue.create(queueSettings);
    const schema = await server.newSchema(name);
    const { admin, newPool } = schema;
    const errors: string[] = [];
    let timers = 0;
    const onError = (error: unknown) => void errors.push((error as Error).message);
    // biome-ignore lint/suspicious/noExplicitAny: each test knows its answer
    const call = (method: string, path: string, body?: object) => cairn.connection.call<any>(method, path, { body });
    const messages = async (of: string) => (await call("GET", `/queues/${of}/messages?limit=500`)).messages;
    const column = async (text: string) => (await driver.rows(admin, text)).flat();
    const items = () => column("select item from orders order by id");
    const bodiesOn = async (of: string) => (await messages(of)).map(({ body }: { body: string }) => JSON.parse(body));
    const bodies = () => bodiesOn(name);
    return {
      ...schema,
      ...{ name, cairn, queue, errors, call, column, items, bodiesOn, bodies },
      url: service.baseUrl,
      /** For consumers. */
      quick: { waitSeconds: 1, onError },
      /** The rows and the messages. */
      both: async () => [await items(), await bodies()],
      /** Makes the transaction use two phases. On MySQL a send would not, so there it sets a timer. */
      sendInTwoPhases: (tx: Outgoing, body: unknown, to = name) =>
        isPostgres ? tx.send(to, body) : tx.schedule(to, `${timers++}`, body, { inSeconds: 3_600 }),
      sentInTwoPhases: async () =>
        isPostgres ? bodies() : (await Array.fromAsync(queue.timers())).map(({ message }) => message.body),
      async open<Tx = pg.PoolClient>(
        options: PostgresOptions = {},
        on?: Database<Tx> | PgPool<Tx & PgClient>,
        via = cairn,
      ) {
        const db = await driver.open<Tx>(via, on ?? newPool(), {
          schema: name,
          recoverEverySeconds: 0,
          onError,
          ...options,
        });
        onTestFinished(() => db.stop({ withinMs: 1_000 }));
        return db;
      },
    };
  };
}

/** Where sends always use the outbox, this waits for their hand-over. */
export const handOver = async (db: { flush(): Promise<void> }) => void (isPostgres || (await db.flush()));

export type Shop = Awaited<ReturnType<ReturnType<typeof useShops>>>;

type Rule = (call: {
  origin?: string;
  path: string;
  body: string;
  pass: () => Promise<Response>;
}) => Promise<Response> | undefined | false;

/** By test. */
const rules = new Map<unknown, Rule>();
let spy: MockInstance | undefined;

/** Lets `rule` answer the test's calls to Cairn, until the test ends or the result is called. */
export function intercept(rule: Rule): () => void {
  const [test, ordinary] = [runningTest(), globalThis.fetch];
  if (rules.size === 0) {
    spy = vi.spyOn(globalThis, "fetch").mockImplementation((url, request) => {
      const pass = () => ordinary(url, request);
      const { origin, pathname: path } = new URL(String(url));
      return rules.get(runningTest())?.({ origin, path, body: String(request?.body ?? ""), pass }) || pass();
    });
  }
  rules.set(test, rule);
  const end = () => {
    if (rules.delete(test) && rules.size === 0) spy?.mockRestore();
  };
  onTestFinished(end);
  return end;
}

export const down = (): Promise<never> => Promise.reject(new TypeError("fetch failed"));

export const never = (): Promise<never> => new Promise(() => {});

/** Recovery takes branches for a minute older than they are. */
export const aMinuteLater: Rule = ({ path, pass }) =>
  path === "/dtx" &&
  pass().then(({ body }) => new Response(body, { headers: { date: new Date(Date.now() + 60_000).toUTCString() } }));

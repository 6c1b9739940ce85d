import { randomUUID } from "node:crypto";
import type pg from "pg";
import type { PgClient, PgPool } from "../../../client/src/databases/postgres/adapters/pg.ts";
import type { PostgresOptions } from "../../../client/src/databases/postgres/participant.ts";
import { Cairn, type Outgoing } from "../../../client/src/index.ts";
import type { Database } from "../../../client/src/postgres.ts";
import type { QueueSettings } from "../../../client/src/queues/queue.ts";
import { useService } from "../../support/service.ts";
import { embed, isEmbedded } from "./embedded.ts";
import { expect, onTestFinished } from "./side-by-side.ts";
import { driver, isPostgres } from "./sql/database.ts";
import { useSqlServer } from "./sql/server.ts";

export * from "./calls.ts";
export { insert } from "./sql/statements.ts";

/** Gives each test a queue, and a schema of the same name with the table `orders`. */
export function useShops(service: { readonly baseUrl: string } = useService(), server = useSqlServer()) {
  return async (queueSettings: Partial<QueueSettings> = {}) => {
    const name = `t${randomUUID().replaceAll("-", "")}`;
    const newCairn = async (options: { readonly retryForMs?: number } = {}): Promise<Cairn> =>
      isEmbedded ? embed(server.pool, options) : new Cairn({ url: service.baseUrl, ...options });
    const cairn = await newCairn();
    const queue = cairn.queue(name);
    await queue.declare(queueSettings);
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
      ...{ name, cairn, newCairn, queue, errors, call, column, items, bodiesOn, bodies },
      /** An embedded service has no URL, so a file with the tag `on-embedded` uses `newCairn`. */
      url: service.baseUrl,
      /** For consumers. */
      quick: { waitSeconds: 1, onError },
      /** `bodies` doesn't show messages that are leased or held. */
      expectEmpty: () => expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0 }),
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

/** Without this option, a transaction waits only a second for its commit at the service. */
export const unhurried = { context: { getRemainingTimeInMillis: () => 200_000 } };

export type Shop = Awaited<ReturnType<ReturnType<typeof useShops>>>;

import type pg from "pg";
import type { Delivery } from "../../../client/src/api.ts";
import type { PostgresOptions } from "../../../client/src/databases/postgres/participant.ts";
import { type PushHandler, withDynamo } from "../../../client/src/dynamodb.ts";
import { type BatchOptions, Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { urlOf } from "../../support/servers/postgres.ts";
import { sampleOf } from "../../support/suite/size.ts";
import { useDynamo } from "./dynamo.ts";
import { embed, isEmbedded } from "./embedded.ts";
import { useInlineService } from "./inline-service.ts";
import { type Database, type Running, run, type Work } from "./kinds.ts";
import { useShops } from "./shop.ts";
import { expect, onTestFinished } from "./side-by-side.ts";
import { startSilentWire } from "./silent-wire.ts";
import { allAdapters, plainAdapter } from "./sql/adapters.ts";
import { isPostgres } from "./sql/database.ts";

/** A kind of consumer is its database, or `queue`, and its method. `SQL` is the database under test, without an ORM. */
const kindsOn = (store: string) =>
  ["consume", "consumeBatch", "handler", "batchHandler"].map((method) => `${store}: ${method}`);
export const sqlKinds = kindsOn("SQL");
/** Kinds without an SQL database need only one run. */
export const onlyOnce = (...kinds: string[]) => (isPostgres ? kinds : []);
export const plainKinds = onlyOnce("queue: consume", "queue: consumeBatch");
export const databaseKinds = [...sqlKinds, ...onlyOnce(...kindsOn("DynamoDB"))];
export const handlerKinds = [...plainKinds, ...databaseKinds];
export const longKinds = ["SQL", ...onlyOnce("DynamoDB")].flatMap((store) =>
  ["consumeLong", "longHandler", "lastStep"].map((method) => `${store}: ${method}`),
);
export const ormKinds = Object.keys(allAdapters).flatMap((name) => (name === plainAdapter ? [] : `${name}: consume`));

/** CI tries each `every`-th kind, and one of the four on MySQL. Tests with another `turn` try the others. */
export const some = (kinds: readonly string[], turn: number, every = 2) =>
  sampleOf([...kinds.slice(turn), ...kinds.slice(0, turn)], isPostgres ? every : 4);

/** These hide their connections, so the client can't close them. */
export const isClosable = (kind: string) => !/^Prisma:|postgres\.js/.test(kind);

/** Lasts until the end of the test, whose pools wait for their connections. */
export const hang = () => new Promise<void>((resolve) => onTestFinished(() => resolve()));

interface Setup {
  readonly maxDeliveries?: number;
  readonly retryForMs?: number;
  readonly postgres?: PostgresOptions;
  /** On MySQL, each connection begins with this statement. */
  readonly onConnect?: string;
  /** The function of a subscription, instead of one in this process. */
  readonly module?: URL;
}

/** Gives a consumer a service, a queue with dead letters, and a database that can fail. */
export function useBenches() {
  const newShop = useShops(useInlineService());
  const dynamo = useDynamo();
  const newBench = async (kind: string, setup: Setup = {}) => {
    const { maxDeliveries = 1, retryForMs = 30_000, postgres, onConnect, module } = setup;
    const [store = "", method = ""] = kind.split(": ");
    const isPushed = /handler/i.test(method);
    const shop = await newShop();
    const { name, errors, quick } = shop;
    const started = Promise.withResolvers<Running>();
    const pushed = async (...given: Parameters<PushHandler>) => (await started.promise).handler?.(...given);
    const env = { ...dynamo.env, KIND: kind, NAME: name, SQL_SETTINGS: JSON.stringify(shop.settings) };
    if (store === "DynamoDB") await dynamo.createTable(name);
    if (module !== undefined) Object.assign(process.env, env);
    // An embedded service pushes nothing, so this one shares its store.
    const shared = isEmbedded && { database: urlOf({ connection: shop.settings }), table: name, allowFsyncOff: true };
    const service = await startCairn({ ...shared, ...(isPushed && { push: { work: module ?? pushed } }) });
    onTestFinished(() => service.stop());
    const overHttp = new Cairn({ url: service.url, retryForMs });
    const cairn = isEmbedded ? await embed(shop.admin, { table: name, retryForMs }) : overHttp;
    const queue = cairn.queue<string>("work");
    for (const other of ["dead", "out"]) await cairn.queue(other).declare();
    // The service that creates a queue subscribes its function.
    await overHttp.queue("work").declare({ deadLetterQueue: "dead", maxDeliveries });
    if (isPushed) await queue.change({ push: { timeoutSeconds: 600 } });

    const wire = await startSilentWire(shop.settings.port);
    const table = { fault: undefined as (() => Promise<never>) | undefined };
    const open = async (): Promise<Database | undefined> => {
      const connect = allAdapters[store === "SQL" ? plainAdapter : store];
      if (connect !== undefined) {
        const user = await shop.createUser();
        const orm = await connect({ ...shop, settings: { ...shop.settings, user, port: wire.port } });
        onTestFinished(() => wire.cut());
        if (onConnect && !isPostgres) Object(orm.pool).pool.on("connection", (one: pg.Client) => one.query(onConnect));
        return shop.open<unknown>(postgres, orm.pool ?? orm.database, cairn);
      }
      if (store !== "DynamoDB") return undefined;
      const client = dynamo.client();
      const { requestHandler } = client.config;
      const handle = requestHandler.handle.bind(requestHandler);
      requestHandler.handle = (request, options) =>
        table.fault === undefined ? handle(request, options) : orAborted(table.fault(), Object(options).abortSignal);
      const db = await withDynamo(cairn, client, { table: name, recoverEverySeconds: 0, onError: quick.onError });
      onTestFinished(() => db.stop({ withinMs: 1_000 }));
      return db;
    };
    const db = module === undefined ? await open() : undefined;

    /** The test's own view, which no fault of `fetch` reaches. */
    // biome-ignore lint/suspicious/noExplicitAny: each test knows its answer
    const get = async (path: string): Promise<any> => (await ordinaryFetch(service.url + path)).json();
    const messagesOn = async (of: string): Promise<Delivery[]> => (await get(`/queues/${of}/messages`)).messages;
    const bodiesOn = async (of: string) => (await messagesOn(of)).map(({ body }) => JSON.parse(body)).sort();
    const rows = async () =>
      store === "DynamoDB" ? (await dynamo.scan(name)).flatMap(({ item }) => item ?? []) : await shop.items();
    return {
      ...{ kind, store, method, isPushed, shop, service, cairn, queue, db, wire, table, errors, env, messagesOn },
      send: (bodies: Iterable<string>) => queue.sendAll([...bodies].map((body) => ({ body }))),
      start(work: Work, options: BatchOptions<string> = {}) {
        const running = run(method, queue, db, work, { ...quick, leaseSeconds: 600, ...options });
        started.resolve(running);
        onTestFinished(async () => void (await running.stop()));
        return running;
      },
      /** Waits until the queue is empty. Each healthy message must have its row, once. */
      async expectEnd(healthy: Iterable<string>, dead: Iterable<string> = []) {
        const left = async () => {
          const { available, leased, held } = (await get("/queues/work")).stats;
          const isEmpty = Number(available) + Number(leased) + Number(held) === 0;
          return isEmpty ? "nothing" : { available, leased, held, errors: errors.map(String) };
        };
        await expect.poll(left, { timeout: 180_000, interval: 250 }).toEqual("nothing");
        expect({ dead: await bodiesOn("dead"), rows: (await rows()).sort() }).toEqual({
          dead: [...dead],
          rows: store === "queue" ? [] : [...healthy],
        });
      },
    };
  };
  return {
    newBench,
    newShop,
    dynamo,
    /** Runs a test with all these kinds at the same time, because most of its time is spent waiting. */
    async forEach(
      kinds: readonly string[],
      setup: Setup,
      test: (bench: Awaited<ReturnType<typeof newBench>>) => Promise<void>,
    ) {
      const benches = [];
      for (const kind of kinds) benches.push(await newBench(kind, setup));
      await Promise.all(benches.map((bench) => test(bench).catch((cause) => Promise.reject(named(bench.kind, cause)))));
    },
  };
}

export type Bench = Awaited<ReturnType<ReturnType<typeof useBenches>["newBench"]>>;

const ordinaryFetch = globalThis.fetch;

const named = (kind: string, error: Error) => Object.assign(error, { message: `${kind}: ${error.message}` });

/** As the SDK's own request handler ends a call. */
const orAborted = (answer: Promise<never>, signal: unknown) =>
  new Promise<never>((resolve, reject) => {
    answer.then(resolve, reject);
    (signal as AbortSignal | undefined)?.addEventListener("abort", () =>
      reject(Object.assign(new Error("Request aborted"), { name: "AbortError" })),
    );
  });

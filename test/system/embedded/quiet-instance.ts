/** One instance of a quiet application, which notes the statements of all its connections. */
import pg from "pg";
import { serveCommands } from "../../../bench/support/commands.ts";
import { openCairn } from "../../../local/index.ts";

const { url, queues, isWorker }: { url: string; queues: string[]; isWorker: boolean } = JSON.parse(
  String(process.argv[2]),
);

const statements: string[] = [];
pg.Client.prototype.query = new Proxy(pg.Client.prototype.query, {
  apply(query, client, given) {
    statements.push(given[0].text ?? given[0]);
    return Reflect.apply(query, client, given);
  },
});

const pool = new pg.Pool({ connectionString: url, idleTimeoutMillis: 0 });
const { cairn, db } = await openCairn(pool, { allowFsyncOff: true, recoverEverySeconds: 3_600 });
for (const name of queues) {
  const queue = await cairn.queue<number>(name).declare();
  if (isWorker) db.consume(queue, ({ body }, tx) => tx.query("update orders set is_paid = true where n = $1", [body]));
}

const commands = {
  place: (queue: string, n: number): Promise<void> =>
    db.transaction(async (tx) => {
      await tx.query("insert into orders values ($1)", [n]);
      await tx.send(queue, n);
    }),
  takeStatements: (): string[] => statements.splice(0),
};

export type Commands = typeof commands;

serveCommands(commands);

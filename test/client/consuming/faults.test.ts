// tags: nightly nightly-on-mysql nightly-on-mariadb
/** Each fault strikes each kind of consumer, and no healthy message becomes a dead letter. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import { it } from "vitest";
import { isFull } from "../../support/suite/size.ts";
import {
  type Bench,
  databaseKinds,
  handlerKinds,
  hang,
  isClosable,
  onlyOnce,
  ormKinds,
  some,
  sqlKinds,
  useBenches,
} from "../support/benches.ts";
import type { Rule } from "../support/calls.ts";
import { type Work, withoutWaiting } from "../support/kinds.ts";
import { loadOrms } from "../support/orms.ts";
import { down, intercept, never } from "../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../support/side-by-side.ts";
import { COMMIT } from "../support/silent-wire.ts";
import { byDialect, driver, isPostgres } from "../support/sql/database.ts";
import { sleepForAnHour } from "../support/sql/statements.ts";

useSideBySide();
if (isPostgres) await loadOrms();
const { newBench, forEach } = useBenches();
const allKinds = [...handlerKinds, ...onlyOnce("queue: deliveries")];
const patiently = { timeout: 180_000, interval: 100 };
/**
 * In a full run, each test has some 20 services in this process, so the tests take turns. On a busy machine, the polls of five such
 * tests would use up the process's CPU time, and healthy calls would time out.
 */
const together = isFull && isPostgres ? it : it.concurrent;

/** Begins a fault, and returns a function that ends it. */
type Fault = (bench: Bench) => Promise<() => unknown>;

/** The fault begins in a handler, and lasts until the consumer has reported it. With `maxDeliveries: 1`, no failure may count. */
async function strike(bench: Bench, fault: Fault) {
  let striking: ReturnType<Fault> | undefined;
  await bench.send("abc");
  bench.start(async ({ body }, { write }) => {
    await write();
    // The next statement is Cairn's own.
    if (body === (/batch/i.test(bench.method) ? "c" : "b")) striking ??= fault(bench);
    await striking;
  });
  // Without a connection of its own, the client can't tell silence from a full pool, and waits.
  const isNoticed = () => bench.errors.length > 0 || (!isClosable(bench.kind) && bench.wire.silent.size > 1);
  await expect.poll(() => striking && isNoticed(), patiently).toBe(true);
  await (await striking)?.();
  // A pushed function finishes what it has left in doubt at its next event.
  await bench.send("d");
  await bench.expectEnd("abcd");
}

/**
 * The client gives up soon only during the fault. On a busy machine it would otherwise abandon a real receive, and its leases.
 *
 * A pushed function's first report may be about the commit of an earlier job. If the fault ended before the function's probe, only a
 * recovery would repeat that commit, and these consumers have none.
 */
const ofCairn =
  (answer: () => Promise<Response>): Fault =>
  async ({ service, cairn: { connection }, isPushed }) => {
    const { retryForMs } = connection;
    let isProbed = false;
    Object.assign(connection, { retryForMs: 0 });
    answers.set(service.url, ({ path, body }) => {
      isProbed ||= path.endsWith("/prepare") && body === "";
      return answer();
    });
    return async () => {
      if (isPushed) await expect.poll(() => isProbed, patiently).toBe(true);
      Object.assign(connection, { retryForMs });
      answers.delete(service.url);
    };
  };
const answers = new Map<string, Rule>();

const problem = (status: number, fields: object) => async () =>
  Response.json({ detail: "a fault", ...fields }, { status });

together.each([
  ["down", 0, ofCairn(down)],
  ["silent", 1, ofCairn(never)],
  ["throttled", 2, ofCairn(problem(429, { code: "too-many-requests", retryable: true }))],
  ["unable to write", 3, ofCairn(problem(503, { code: "unavailable", retryable: true }))],
  ["answering 500", 4, ofCairn(problem(500, { code: "internal-error", retryable: false }))],
])("Cairn is %s", async (_, turn, fault) => {
  intercept((call) => answers.get(call.origin ?? "")?.(call));
  await forEach(some(allKinds, turn, 3), {}, (bench) => strike(bench, fault));
});

const silentWire: Fault = async ({ wire }) => {
  wire.isDown = true;
  return () => {
    wire.isDown = false;
  };
};

const ofTable =
  (answer: () => Promise<never>): Fault =>
  async ({ table }) => {
    table.fault = answer;
    return () => {
      table.fault = undefined;
    };
  };

const refusal = (type: string) => async () => {
  const body = Readable.from([Buffer.from(JSON.stringify({ __type: type, message: "a fault" }))]);
  return { response: { statusCode: 400, headers: {}, body } } as never;
};

/** Only the write and one probe get no answer, because each takes 10 s. */
const silentTable: Fault = (bench) => {
  let calls = 0;
  return ofTable(() => (calls++ % 6 === 0 ? never() : refused()))(bench);
};
const refused = () => Promise.reject(Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED" }));

const databaseDown: Fault = ({ shop }) => shop.refuseLogins();

/** MySQL can be read-only only as a whole, so its consumers take turns, and no other test runs beside them. */
const forEachInTurn: typeof forEach = async (kinds, ...rest) => {
  for (const some of isPostgres ? [kinds] : kinds.map((kind) => [kind])) await forEach(some, ...rest);
};

const strikeDatabases = (each: typeof forEach, turn: number, ofSql: Fault, ofDynamo: Fault) =>
  each(some([...databaseKinds, ...ormKinds], turn), { postgres: { databaseTimeoutMs: 1_000 } }, (bench) =>
    strike(bench, bench.store === "DynamoDB" ? ofDynamo : ofSql),
  );

together.each<[string, number, Fault, Fault]>([
  ["down", 1, databaseDown, ofTable(refused)],
  ["silent", 0, silentWire, silentTable],
  ["throttled", 3, ({ shop }) => shop.useUpConnections(), ofTable(refusal("ThrottlingException"))],
])("the database is %s", (_, ...given) => strikeDatabases(forEach, ...given));

const allSqlKinds = [...sqlKinds, ...ormKinds];

together.each([
  ["ends its connections", 0, ({ shop }: Bench) => shop.endConnections()],
  ["loses its connections", 1, ({ wire }: Bench) => wire.cut()],
])("the SQL database %s, and is back before the handler's next statement", (_, turn, interrupt) =>
  forEach(some(allSqlKinds, turn), {}, async (bench) => {
    let interrupting: unknown;
    await bench.send("abc");
    bench.start(async (_, { write }) => {
      interrupting ??= Promise.resolve(interrupt(bench)).then(() => bench.queue.stats());
      await interrupting;
      await write();
    });

    await bench.expectEnd("abc");
  }),
);

together("the SQL database loses a connection at COMMIT, and works otherwise", () =>
  forEach(some(allSqlKinds, 2), {}, async (bench) => {
    bench.wire.next = { at: COMMIT, server: "gone" };
    await bench.send("abc");
    bench.start((_, { write }) => write());
    await expect.poll(() => bench.wire.silent.size, patiently).toBe(1);
    for (const socket of bench.wire.silent) socket.end();

    await bench.expectEnd("abc");
  }),
);

together("the SQL database goes down during COMMIT", () =>
  forEach(some(allSqlKinds, 1), {}, async (bench) => {
    const { admin, name, column } = bench.shop;
    const { stall, state, stalled, resume } = byDialect({
      postgres: {
        // A batch makes its constraints immediate, so it waits just before COMMIT.
        stall: `create function slow() returns trigger language plpgsql as $$ begin perform pg_sleep(3600); return null; end $$;
          create constraint trigger slow after insert on cairn_transactions initially deferred for each row execute function slow()`,
        state: `select wait_event from pg_stat_activity where usename = '${name}'`,
        stalled: "PgSleep",
        resume: "drop trigger slow on cairn_transactions",
      },
      // Nothing can run within a COMMIT, so it waits in the statement before.
      mysql: {
        stall: "create trigger slow after insert on cairn_transactions for each row do sleep(3600)",
        state: "select state from information_schema.processlist where db = database()",
        stalled: "User sleep",
        resume: "drop trigger slow",
      },
    });
    await admin.query(stall);
    await bench.send("abc");
    bench.start((_, { write }) => write());
    await expect.poll(() => column(state), patiently).toContain(stalled);
    const end = await databaseDown(bench);
    await admin.query(resume);
    await expect.poll(() => bench.errors.length, patiently).toBeGreaterThan(0);
    await end();
    await bench.send("d");

    await bench.expectEnd("abcd");
  }),
);

together("a handler times out because the SQL database is silent", () =>
  forEach(some(allSqlKinds, 3), { postgres: { databaseTimeoutMs: 1_000 } }, async (bench) => {
    let isOver = false;
    await bench.send("abc");
    const work: Work = (_, { write }) => {
      bench.wire.isDown = !isOver;
      return isOver ? withoutWaiting(write) : write();
    };
    bench.start(work, { handlerTimeoutSeconds: 0.2 });
    await expect.poll(() => bench.errors.join(), patiently).toContain("handlerTimeoutSeconds");
    [isOver, bench.wire.isDown] = [true, false];

    await bench.expectEnd("abc");
  }),
);

together("a handler times out while the SQL database stalls, and the probe outlasts the stall", async () => {
  const bench = await newBench("SQL: consume");
  const { lock, unlock, waiting } = byDialect({
    postgres: {
      lock: "begin; lock table orders, cairn_transactions",
      unlock: "commit",
      waiting: `select pid from pg_stat_activity where usename = '${bench.shop.name}' and wait_event_type = 'Lock'
                and query like 'insert into %cairn_transactions%' and query_start < now() - interval '2.5 s'`,
    },
    mysql: {
      lock: "lock tables orders write, cairn_transactions write",
      unlock: "unlock tables",
      waiting: `select id from information_schema.processlist
                where db = database() and info like 'insert into %cairn_transactions%' and time > 2`,
    },
  });
  const locker = await bench.shop.admin[driver.connect]();
  onTestFinished(() => locker.release());
  await bench.send("a");
  await locker.query(lock);
  let runs = 0;
  bench.start((_, { write }) => (runs++ === 0 ? write() : withoutWaiting(write)), { handlerTimeoutSeconds: 0.2 });
  await expect.poll(() => bench.shop.column(waiting), patiently).toHaveLength(1);
  await locker.query(unlock);

  await bench.expectEnd("a");
});

together("a handler hangs", () =>
  forEach(some([...databaseKinds, ...ormKinds], 0), { maxDeliveries: 2 }, async (bench) => {
    await bench.send(["a", "hang", "b"]);
    const hanging = hang();
    bench.start(({ body }, { write }) => (body === "hang" ? hanging : withoutWaiting(write)), {
      handlerTimeoutSeconds: 0.2,
    });

    await bench.expectEnd("ab", ["hang"]);
  }),
);

together.each([
  ["its own code", "select 1", () => true],
  ["a statement", `select ${sleepForAnHour}`, isClosable],
])("frees the locks of a handler that hangs in %s, with each adapter", (_, statement, isFreed) =>
  forEach(["SQL: consume", ...ormKinds.filter(isFreed)], {}, async (bench) => {
    const hanging = hang();
    await bench.send(["hang"]);
    bench.start(
      async (_, { write, outgoing }) => {
        await Promise.all([write(), Object(outgoing).query(statement)]);
        await hanging;
      },
      { handlerTimeoutSeconds: 1 },
    );
    await bench.expectEnd("", ["hang"]);
    await bench.shop.waitForLocks();

    if (isClosable(bench.kind)) await expect.poll(bench.shop.activity, { interval: 250 }).toEqual([]);
  }),
);

/** The first report may be about the cleanup after an earlier job. A refusal that ends before the probe counts as the job's own. */
const readOnlyTable: Fault = async (bench) => {
  const end = await ofTable(refusal("AccessDeniedException"))(bench);
  return async () => {
    await expect.poll(() => bench.errors.join(), patiently).toContain("does not say whether");
    end();
  };
};

it("the database is read-only", () =>
  strikeDatabases(forEachInTurn, 0, ({ shop }) => shop.refuseWrites(), readOnlyTable));

it("the SQL database is read-only before a handler begins, and the consumer waits for a write", () =>
  forEachInTurn(some(allSqlKinds, 1), {}, async (bench) => {
    const end = await bench.shop.refuseWrites();
    await expect.poll(() => bench.db?.transaction(async () => "up"), patiently).toBe("up");
    let runs = 0;
    await bench.send("abc");
    bench.start((_, { write }) => ++runs && write());
    await expect
      .poll(() => bench.errors.join(), patiently)
      .toContain(bench.store.startsWith("drizzle") ? "Failed" : "read-only");
    expect(runs).toBe(1);
    await end();

    await bench.expectEnd("abc");
  }));

it.each(some(allKinds, 0, 3))("a message ends the process: %s", async (kind) => {
  const module = new URL("../support/crashing-consumer.ts", import.meta.url);
  const bench = await newBench(kind, { maxDeliveries: 2, module });
  await bench.send(["crash", ..."abc"]);
  if (!bench.isPushed) {
    const start = () => {
      const env = { ...process.env, CAIRN_URL: bench.service.url };
      const child = spawn(process.execPath, [fileURLToPath(module)], { env, stdio: "inherit" });
      onTestFinished(() => void child.kill("SIGKILL"));
      return child;
    };
    for (let crashes = 0; crashes < 2; crashes++) {
      await once(start(), "exit");
      await bench.service.advanceTime(601);
    }
    start();
  }

  await bench.expectEnd("abc", ["crash"]);
});

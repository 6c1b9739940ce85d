// tags: on-postgres-store nightly-on-pgbouncer
/** Makes the same calls on DynamoDB and on a store in SQL. Results and costs must be equal. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { DynamoDBClient } from "@aws-sdk/client-dynamodb";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { awsEnvironment, setEnvironment } from "../../../local/storage/credentials.ts";
import { ensureTable } from "../../../local/storage/table.ts";
import { olderThan } from "../../../shared/records/replication/metadata.ts";
import {
  atVersion,
  type Condition,
  type Item,
  type Key,
  mustExist,
  mustHaveExpired,
  mustNotExist,
  type Write,
} from "../../../shared/records/write.ts";
import { tableClient } from "../../../shared/store/client.ts";
import { DynamoStore } from "../../../shared/store/dynamodb.ts";
import type { Query } from "../../../shared/store/port.ts";
import { SqliteStore, SqliteTable } from "../../../shared/store/sqlite.ts";
import { SqliteFile } from "../../../shared/store/sqlite-file.ts";
import { Table } from "../../simulation/scheduler/table.ts";
import { type Engine, startTableEngine } from "../../support/servers/table-engine.ts";
import { isFull } from "../../support/suite/size.ts";
import type { ProductStore } from "../../support/tables/observed-store.ts";
import { PostgresBackend } from "../../support/tables/postgres-backend.ts";
import { givenEndpoint, newTableName } from "../../support/tables/table-endpoint.ts";

type Call =
  | { readonly call: "read"; readonly key: Key; readonly consistency: "strong" | "eventual" }
  | { readonly call: "readAll"; readonly keys: readonly Key[]; readonly consistency: "strong" | "eventual" }
  | { readonly call: "query"; readonly query: Query }
  | { readonly call: "commit"; readonly writes: readonly Write[] }
  | { readonly call: "count"; readonly write: Extract<Write, { kind: "update" }> };

let engine: Engine | undefined;
let client: DynamoDBClient | undefined;
let dataDir = "";
const tableName = newTableName();
const file = new SqliteFile(":memory:");
const table = new SqliteTable(file);
const postgres = process.env.STORE_URL ? new PostgresBackend(process.env.STORE_URL) : undefined;

beforeAll(async () => {
  const given = givenEndpoint();
  setEnvironment(awsEnvironment(process.env, []));
  dataDir = await mkdtemp(join(tmpdir(), "cairn-port-"));
  engine = given === undefined ? await startTableEngine(dataDir, false) : undefined;
  const endpoint = engine?.endpoint ?? given ?? "";
  await ensureTable(endpoint, tableName);
  client = tableClient(endpoint);
  await postgres?.createTable(tableName);
});
afterAll(async () => {
  client?.destroy();
  file.close();
  await postgres?.close();
  await engine?.stop();
  await rm(dataDir, { recursive: true, force: true });
});

/** `npm test` runs a part of what `npm run test:all` runs. */
const RUNS = isFull ? 60 : 20;

const partitions = ["QUEUE#a", "QUEUE#b"];
const sortKeys = ["M#1", "M#2", "M#10", "SETTINGS", "é", "\u{1f600}", "\uffee"];

/** Both implementations, for one call. */
const open = (): readonly [DynamoStore, ProductStore] => {
  if (client === undefined) throw new Error("the table is not there yet");
  return [new DynamoStore(client, tableName), postgres?.store(tableName) ?? new SqliteStore(table)];
};

const newSimulated = (): DynamoStore => {
  const records = new Table();
  const send = async (command: { readonly input: object }) =>
    records.answer({ operation: command.constructor.name.replace("Command", ""), input: command.input }, Date.now());
  return new DynamoStore({ send } as unknown as DynamoDBClient, tableName);
};

const empty = async (): Promise<void> => {
  const all = partitions.flatMap((pk) => sortKeys.map((sk) => ({ pk, sk })));
  const deletions = all.map((key): Write => ({ kind: "delete", key, require: [] }));
  for (const store of open()) await store.commit(deletions);
};

type AnyStore = DynamoStore | ProductStore;

const answerOf = (store: AnyStore, call: Call): Promise<unknown> => {
  switch (call.call) {
    case "read":
      return store.read(call.key, call.consistency);
    case "readAll":
      return store.readAll(call.keys, call.consistency);
    case "query":
      return store.query(call.query);
    case "commit":
      return store.commit(call.writes);
    case "count":
      return store.incrementCounter(call.write);
  }
};

/** The attribute `w` is random. */
const withoutStamps = (value: unknown): unknown =>
  JSON.parse(JSON.stringify(value ?? null, (name, inner) => (name === "w" ? undefined : inner)));

/** Dynoxide reports capacity as AWS does. DynamoDB Local 3 reports half for a transaction, and none for the missing keys of a batch. */
const comparesCosts = givenEndpoint() === undefined;

const play = async (store: AnyStore, call: Call) => {
  const answer = withoutStamps(await answerOf(store, call));
  return { answer, ...(comparesCosts && { wru: store.receipt.wru, rru: store.receipt.rru }) };
};

const keys = fc.record({
  pk: fc.constantFrom(...partitions),
  sk: fc.constantFrom(...sortKeys),
});
const terms: fc.Arbitrary<Condition> = fc.oneof(
  fc.constantFrom(mustNotExist, mustExist),
  fc.integer({ min: 1, max: 3 }).map(atVersion),
  fc.record({
    is: fc.constant("equal" as const),
    path: fc.constant(["t"] as const),
    value: fc.constantFrom("x", 1, true),
  }),
  fc.record({
    is: fc.constantFrom("has" as const, "lacks" as const),
    path: fc.constantFrom(["t"] as const, ["m", "n"] as const),
  }),
  fc.record({
    is: fc.constantFrom("at-least" as const, "lacks-or-at-most" as const),
    path: fc.constantFrom(["n"] as const, ["t"] as const, ["m", "n"] as const),
    value: fc.integer({ min: -2, max: 3 }),
  }),
  fc.integer({ min: 0, max: 3 }).map(mustHaveExpired),
  fc.integer({ min: 0, max: 3 }).map(olderThan),
);
const items: fc.Arbitrary<Item> = fc.record(
  {
    v: fc.integer({ min: 1, max: 3 }),
    n: fc.integer({ min: -1000, max: 2 ** 40 }),
    t: fc.constantFrom<string | number | boolean | null>("x", "", 1, true, null),
    b: fc.uint8Array({ minLength: 0, maxLength: 6000, size: "max" }),
    m: fc.constantFrom({ n: 1 }, { n: 2, s: "é" }, {}),
    l: fc.constant(["a", 1, { z: false }]),
    until: fc.integer({ min: 0, max: 3 }),
    rv: fc.integer({ min: 0, max: 3 }),
  },
  { requiredKeys: ["v", "m"] },
);
const rest = { key: keys, require: fc.array(terms, { maxLength: 2 }) };
const updates = fc.record({
  kind: fc.constant("update" as const),
  ...rest,
  change: fc.record({
    set: fc.constantFrom([[["t"], "changed"] as const], [[["u"], { deep: 1 }] as const]),
    add: fc.constantFrom([], [[["n"], 3] as const], [[["k"], -1] as const]),
    remove: fc.constantFrom([], [["b"] as const]),
  }),
});
const writes: fc.Arbitrary<Write> = fc.oneof(
  fc.record({ kind: fc.constant("put" as const), ...rest, item: items }),
  updates,
  fc.record({ kind: fc.constant("delete" as const), ...rest }),
);
const checks: fc.Arbitrary<Write> = fc.record({
  kind: fc.constant("check" as const),
  ...rest,
  require: fc.array(terms, { minLength: 1, maxLength: 2 }),
});
const nameOf = ({ key }: Write) => `${key.pk} ${key.sk}`;
const consistency = fc.constantFrom("strong" as const, "eventual" as const);
const calls: fc.Arbitrary<Call> = fc.oneof(
  {
    arbitrary: fc.record({
      call: fc.constant("commit" as const),
      writes: fc.array(writes, { minLength: 1, maxLength: 1 }),
    }),
    weight: 4,
  },
  {
    arbitrary: fc.record({
      call: fc.constant("commit" as const),
      writes: fc.uniqueArray(fc.oneof(writes, checks), { minLength: 2, maxLength: 5, selector: nameOf }),
    }),
    weight: 3,
  },
  fc.record({ call: fc.constant("count" as const), write: updates }),
  fc.record({ call: fc.constant("read" as const), key: keys, consistency }),
  fc.record({ call: fc.constant("readAll" as const), keys: fc.array(keys, { maxLength: 5 }), consistency }),
  fc.record({
    call: fc.constant("query" as const),
    query: fc.oneof(
      fc.record({ pk: fc.constantFrom(...partitions), consistency }),
      fc.record({
        pk: fc.constant("QUEUE#a"),
        from: fc.constantFrom("M#", "M#10", "N"),
        limit: fc.integer({ min: 1, max: 3 }),
      }),
      fc.record({ pk: fc.constant("QUEUE#a"), from: fc.constant("M#1"), to: fc.constantFrom("M#2", "é", "\u{1f600}") }),
      fc.record({ pk: fc.constant("QUEUE#a"), after: fc.constantFrom("M#1", "SETTINGS", "\uffee") }),
      fc.record({ pk: fc.constant("QUEUE#a"), beginsWith: fc.constantFrom("M#", "M#1", "S") }),
    ),
  }),
);

describe(`DynamoDB and ${postgres ? "PostgreSQL" : "SQLite"}`, () => {
  it("return the same results at the same cost, and the table of the simulations returns them too", async () => {
    await fc.assert(
      fc.property(fc.array(calls, { minLength: 5, maxLength: 40, size: "max" }), async (history) => {
        await empty();
        const simulated = newSimulated();
        for (const call of history) {
          const [inDynamo, inSql] = open();
          const expected = await play(inDynamo, call);
          expect(await play(inSql, call)).toEqual(expected);
          expect((await play(simulated, call)).answer).toEqual(expected.answer);
        }
      }),
      { numRuns: RUNS, endOnFailure: true },
    );
  });
});

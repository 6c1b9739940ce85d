/** The compiler checks these, in `npm run check`. Like `tsc --init`, our configuration has `exactOptionalPropertyTypes`. */
import { expectTypeOf, it } from "vitest";
import * as z from "zod";
import type { fromKysely } from "../../../client/src/databases/postgres/adapters/kysely.ts";
import type { withDynamo } from "../../../client/src/dynamodb.ts";
import type * as client from "../../../client/src/index.ts";
import type { withMysql } from "../../../client/src/mysql.ts";
import type * as postgres from "../../../client/src/postgres.ts";
import type * as server from "../../../local/index.ts";

/** The names of the optional fields that refuse `undefined`. */
type Refusing<T> = T extends readonly unknown[]
  ? never
  : T extends object
    ? {
        [Name in keyof T]-?: object extends Pick<T, Name>
          ? undefined extends Required<T>[Name]
            ? never
            : Name
          : never;
      }[keyof T]
    : never;

/** The same for all parameters of these functions. */
type RefusedBy<Call> = Call extends (...given: infer Given) => unknown
  ? { [At in keyof Given]-?: Refusing<NonNullable<Given[At]>> }[number]
  : never;

type Selecting = "messages" | "summary" | "chart" | "runs" | "jobs" | "retryJobs" | "runNow" | "redrive" | "purge";
type MethodsOf<T> = T[Exclude<keyof T, Selecting | "consumeWith">];

it("each optional option takes undefined", () => {
  expectTypeOf<Refusing<NonNullable<ConstructorParameters<typeof client.Cairn>[0]>>>().toBeNever();
  expectTypeOf<RefusedBy<MethodsOf<client.Cairn>>>().toBeNever();
  expectTypeOf<RefusedBy<MethodsOf<client.Queue>>>().toBeNever();
  expectTypeOf<Refusing<Parameters<client.Queue["sendAll"]>[0][number]>>().toBeNever();
  expectTypeOf<RefusedBy<MethodsOf<client.Exchange>>>().toBeNever();
  expectTypeOf<RefusedBy<MethodsOf<client.Outgoing>>>().toBeNever();
  expectTypeOf<RefusedBy<MethodsOf<client.Consumer> | MethodsOf<client.Delivery>>>().toBeNever();
  expectTypeOf<RefusedBy<MethodsOf<postgres.Transactions<unknown>>>>().toBeNever();
  expectTypeOf<RefusedBy<typeof client.routeHandler | typeof postgres.tables | typeof server.startCairn>>().toBeNever();
  type Opening =
    | Parameters<typeof postgres.withPostgres | typeof withMysql | typeof withDynamo>[2]
    | Parameters<typeof server.openCairn | typeof server.embedCairn | typeof postgres.outboxOf | typeof fromKysely>[1];
  expectTypeOf<Refusing<NonNullable<Opening>>>().toBeNever();
});

it("a required option stays required", () => {
  expectTypeOf<{ cron: undefined }>().not.toExtend<Parameters<client.Queue["schedule"]>[2]>();
});

it("a program can still spread options over its defaults", () => {
  const withDefaults = (options: client.SendOptions & client.ConsumeOptions) => ({
    key: "a",
    concurrency: 4,
    ...options,
  });
  expectTypeOf(withDefaults({})).toExtend<{ key: string; concurrency: number }>();
});

it("a filter refuses undefined, with which it would select more jobs", () => {
  expectTypeOf<RefusedBy<client.Queue["summary"]>>().toEqualTypeOf<keyof client.MessageFilter>();
});

it("at and serialize leave the options of earlier programs assignable", () => {
  expectTypeOf<client.SendOptions & { readonly cron: string }>().toExtend<client.ScheduleOptions>();
  expectTypeOf<client.QueueOptions<string>>().toExtend<client.QueueOptions<unknown>>();
});

it("serialize gets the bodies of its schema", () => {
  const schema = z.codec(z.string(), z.bigint(), { decode: BigInt, encode: String });
  const queueOf = (cairn: client.Cairn) => cairn.queue("ids", { schema, serialize: (id) => (id + 0n).toString() });
  expectTypeOf<bigint>().toExtend<Parameters<ReturnType<typeof queueOf>["send"]>[0]>();
});

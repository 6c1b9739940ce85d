/** The compiler checks these, in `npm run check`. The functions that would call a service are never run. */
import { describe, expectTypeOf, it, vi } from "vitest";
import { z } from "zod";
import {
  Cairn,
  type Exchange,
  type Message,
  type Outcome,
  type Outgoing,
  type Queue,
  type QueueOptions,
  type Sent,
} from "../../../client/src/index.ts";
import type { Transactions } from "../../../client/src/postgres.ts";

type Db = Transactions<unknown>;

const cairn = new Cairn({ url: "http://127.0.0.1:1" });
const schema = z.object({ tries: z.number().default(3), at: z.string().transform((text) => new Date(text)) });
type Mail = z.output<typeof schema>;
const mails = cairn.queue("mails", { schema });
const events = cairn.exchange("events", { schema });

describe("the input of a schema is inferred", () => {
  it("if the schema would refuse its own output", () => {
    const schema = z.object({ tags: z.string().transform((text) => text.split(",")) });
    const posts = cairn.queue("posts", { schema });
    expectTypeOf(posts.send).toBeCallableWith({ tags: "a,b" });
    expectTypeOf(cairn.exchange("posts", { schema }).publish).toBeCallableWith("key", { tags: "a,b" });
    expectTypeOf((tx: Outgoing) => tx.send(posts, { tags: "a,b" })).toBeFunction();
    expectTypeOf(posts).toExtend<Queue<{ tags: string[] }>>();
    expectTypeOf<Queue<{ tags: string[] }>>().toExtend<typeof posts>();
  });

  it("but not if the JSON form of its output is valid", () => {
    const mixed = schema.extend({
      id: z.string().brand<"id">(),
      pair: z.tuple([z.number(), schema]),
      earlier: z.array(schema).readonly(),
      note: z.string().nullish(),
      data: z.json(),
      anything: z.unknown(),
    });
    const queue = cairn.queue("q", { schema: mixed });
    expectTypeOf<Parameters<typeof queue.send>[0]["at"]>().toEqualTypeOf<Date>();
  });
});

describe("the input of a schema, if the program names it,", () => {
  const mails = cairn.queue<Mail, unknown, z.input<typeof schema>>("mails", { schema });
  const events = cairn.exchange<Mail, unknown, z.input<typeof schema>>("events", { schema });

  it("must fit the schema", () => {
    // @ts-expect-error: the schema takes a string.
    expectTypeOf(cairn.queue<Mail, unknown, { at: number }>("mails", { schema })).toBeObject();
  });

  it("can be sent in every way", () => {
    const body = { at: "2030-01-01" };
    expectTypeOf(mails.send).toBeCallableWith(body);
    expectTypeOf(mails.sendAll).toBeCallableWith([{ body }]);
    expectTypeOf(mails.sendOrJoin).toBeCallableWith(body, { key: "key" });
    expectTypeOf(mails.schedule).toBeCallableWith("key", body, { inSeconds: 1 });
    expectTypeOf(events.publish).toBeCallableWith("key", body);
    expectTypeOf((tx: Outgoing) => tx.send(mails, body)).returns.resolves.toBeVoid();
    expectTypeOf((tx: Outgoing) => tx.schedule(mails, "key", body, { inSeconds: 1 })).returns.resolves.toBeVoid();
  });

  it("does not reach handlers", () => {
    expectTypeOf(mails.consume).parameter(0).parameter(0).toEqualTypeOf<Message<Mail>>();
    expectTypeOf((db: Db) => db.consume(mails, ({ body }) => expectTypeOf(body).toEqualTypeOf<Mail>())).toBeFunction();
  });

  it("lets no other body compile, even if the schema takes anything", () => {
    expectTypeOf({ at: 1 }).not.toExtend<Parameters<typeof mails.send>[0]>();
    // @ts-expect-error: the body must not widen the queue's type.
    expectTypeOf((tx: Outgoing) => tx.send(mails, { at: 1 })).toBeFunction();
    expectTypeOf(cairn.queue<number, unknown, unknown>("q", { schema: z.coerce.number() }).send)
      .parameter(0)
      .toBeNumber();
  });
});

describe("the type of a result", () => {
  const imports = cairn.queue<string, { rows: number }>("imports");

  it("is required of handlers", () => {
    expectTypeOf(imports.consume).toBeCallableWith(async () => ({ rows: 1 }));
    expectTypeOf(async () => ({ rows: "1" })).not.toExtend<Parameters<typeof imports.consume>[0]>();
    expectTypeOf((db: Db) => db.consume(imports, () => ({ rows: 1 }))).toBeFunction();
    // @ts-expect-error: the handler must not widen the queue's type.
    expectTypeOf((db: Db) => db.consume(imports, async () => {})).toBeFunction();
  });

  it("is that of an outcome", () => {
    expectTypeOf(() => imports.outcome("key")).returns.resolves.toEqualTypeOf<Outcome<{ rows: number }>>();
  });

  it("may be left out where a queue is passed on", () => {
    expectTypeOf(imports).toExtend<Queue<string>>();
    expectTypeOf((tx: Outgoing) => tx.send(imports, "file")).returns.resolves.toBeVoid();
  });

  it("can be combined with a schema", () => {
    const both = cairn.queue<Mail, number, z.input<typeof schema>>("mails", { schema });
    expectTypeOf(both.send).toBeCallableWith({ at: "2030-01-01" });
    expectTypeOf(() => both.outcome("key")).returns.resolves.toEqualTypeOf<Outcome<number>>();
  });
});

describe("a program that names only the type of the bodies", () => {
  it("sends the output of a schema", () => {
    const mail: Mail = { tries: 1, at: new Date() };
    expectTypeOf(mails.send).toBeCallableWith(mail);
    expectTypeOf((tx: Outgoing) => tx.send<Mail>(mails, mail)).returns.resolves.toBeVoid();
  });

  it("names and infers the types of queues and exchanges", () => {
    expectTypeOf(mails).toExtend<Queue<Mail>>();
    expectTypeOf(mails).toExtend<Queue>();
    expectTypeOf<Queue<Mail>>().toExtend<typeof mails>();
    expectTypeOf(events).toExtend<Exchange<Mail>>();
    expectTypeOf<typeof mails extends Queue<infer Body> ? Body : never>().toEqualTypeOf<Mail>();
    expectTypeOf(cairn.queue("q", { schema: z.number() })).toEqualTypeOf<Queue<number>>();
    expectTypeOf(() => mails.outcome<number>("key")).returns.resolves.toEqualTypeOf<Outcome<number>>();
  });

  it("derives the type of a body from a method", () => {
    expectTypeOf<Parameters<typeof mails.send>[0]>().toEqualTypeOf<Mail>();
    expectTypeOf<Parameters<typeof mails.sendAll>[0][number]["body"]>().toEqualTypeOf<Mail>();
    expectTypeOf<Parameters<typeof mails.schedule>[1]>().toEqualTypeOf<Mail>();
    expectTypeOf<Parameters<typeof events.publish>[1]>().toEqualTypeOf<Mail>();
    // A generic `send` would fail this.
    const bufferFor = <T>(_send: (body: T) => unknown): T[] => [];
    expectTypeOf(bufferFor(mails.send)).toEqualTypeOf<Mail[]>();
  });

  it("mixes queues whose schemas differ only in their input", () => {
    const other = z.object({
      tries: z.number(),
      at: z.union([z.number(), z.string()]).transform((at) => new Date(at)),
    });
    const others = cairn.queue("others", { schema: other });
    expectTypeOf(others).toEqualTypeOf(mails);
    expectTypeOf(cairn.exchange("others", { schema: other })).toEqualTypeOf(events);
    expectTypeOf([mails, others]).toEqualTypeOf<Queue<Mail>[]>();
    expectTypeOf((tx: Outgoing, queue: typeof mails | typeof others, mail: Mail) =>
      tx.send(queue, mail),
    ).toBeFunction();
  });

  it("sends to a union of queues with different bodies", () => {
    // An overloaded `send` would fail this.
    const send = (queue: typeof mails | Queue<{ id: number }>, body: Mail & { id: number }) => queue.send(body);
    expectTypeOf(send).returns.resolves.toEqualTypeOf<Sent>();
  });

  it("passes a queue without a type to a transaction", () => {
    expectTypeOf((tx: Outgoing) => tx.send(cairn.queue("q"), 1)).returns.resolves.toBeVoid();
    expectTypeOf<Parameters<Outgoing["send"]>[0]>().toEqualTypeOf<string | Queue>();
  });

  it("spies on sends, and mocks them", () => {
    const record = async ({ at }: Mail): Promise<Sent> => ({ messageId: at.toISOString(), duplicate: false });
    const spy = () => vi.spyOn(mails, "send").mockImplementation(record);
    expectTypeOf(() => spy().mock.calls.map(([body]) => body)).returns.toEqualTypeOf<Mail[]>();
    expectTypeOf<typeof mails.send>(({ at, ...rest }) => record({ at, ...rest })).toBeFunction();
    const forward = async <T>(_queue: string | Queue<T>, _body: NoInfer<T>): Promise<void> => {};
    expectTypeOf<Outgoing["send"]>((queue, body) => forward(queue, body)).toBeFunction();
    expectTypeOf<Outgoing["schedule"]>((queue, _key, body) => forward(queue, body)).toBeFunction();
  });

  it("extends the client", () => {
    class Prefixed extends Cairn {
      override queue<T>(name: string, options?: QueueOptions<T>): Queue<T> {
        return super.queue(`test-${name}`, options);
      }
    }
    expectTypeOf<Prefixed>().toExtend<Cairn>();
  });

  it("wraps the client in generic functions", () => {
    const make = <T>(given: z.ZodType<T>): Queue<T> => cairn.queue("q", { schema: given });
    const send = <S extends z.ZodType>(given: S, body: z.infer<S>) => cairn.queue("q", { schema: given }).send(body);
    const work = <T>(db: Db, queue: Queue<T>, handle: (body: T) => void) =>
      db.consume(queue, ({ body }) => handle(body));
    expectTypeOf(make(schema)).toEqualTypeOf<Queue<Mail>>();
    expectTypeOf(send<typeof schema>)
      .parameter(1)
      .toEqualTypeOf<Mail>();
    expectTypeOf((db: Db) => work(db, mails, ({ at }) => at.getTime())).toBeFunction();
    expectTypeOf((kind: "queue" | "exchange") => cairn[kind]("name").delete()).returns.resolves.toBeVoid();
  });

  it("replaces methods with its own", () => {
    expectTypeOf<<T>(name: string, options?: QueueOptions<T>) => Queue<T>>().toExtend<Cairn["queue"]>();
    expectTypeOf<<T>(queue: string | Queue<T>, body: T) => Promise<void>>().toExtend<Outgoing["send"]>();
  });
});

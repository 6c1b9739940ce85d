import { deepStrictEqual } from "node:assert";
import { runInNewContext } from "node:vm";
import type pg from "pg";
import { expect, expectTypeOf, it, vi } from "vitest";
import * as z from "zod";
import { Cairn, type Message, type Queue, type QueueOptions } from "../../../client/src/index.ts";
import type { Transactions } from "../../../client/src/postgres.ts";
import { decodeBody } from "../../../client/src/sending/encoding.ts";
import { useService } from "../../support/service.ts";
import { watchWarnings } from "../support/watch-warnings.ts";

const service = useService();
const connect = () => new Cairn({ url: service.baseUrl });
const queue = (name = "orders", options: QueueOptions<unknown> = {}) => connect().queue(name, options);

class Token {
  read = () => "secret";
}
class Money {
  readonly #cents = 500;
  currency = "secret";
  get cents() {
    return this.#cents;
  }
}
class Price extends Money {}
/** As TypeScript compiles a private field for an older runtime. */
const compiled = runInNewContext(
  "const _A_b = new WeakMap(); new (class Compiled { constructor() { this.a = 1; _A_b.set(this, 2) } })()",
);
const circle: unknown[] = [];
circle.push({ circle });

it.each([
  ["Buffer in body.file", { a: { b: [{}] }, file: Buffer.from("secret") }],
  ["Buffer in body.file", Object.defineProperty({}, "file", { get: () => Buffer.from("secret"), enumerable: true })],
  ["Uint8Array in body.files[].bytes", { files: [null, { bytes: runInNewContext("new Uint8Array(1)") }] }],
  ["Error in body", Object.assign(new Error("secret"), { code: 1 })],
  ["DOMException in body.cause", { cause: new DOMException("secret") }],
  ["invalid Date in body.due", { due: new Date("secret") }],
  ["RegExp in body.users.*", { users: { "secret@example.com": /secret/ } }],
  ["private fields of the Money in body[]", [new Money()]],
  ["private fields of the Price in body", new Price()],
  ["private fields of the Compiled in body", compiled],
  ["function in body.read", new Token()],
  ["symbol in body.kind", { kind: Symbol("secret") }],
  ["undefined in body.ids[]", { ids: [1, undefined] }],
  ["BigInt in body.user.id", { user: { id: 1n } }],
  ["Map in body.a", { a: { toJSON: () => new Map() } }],
  ["circular reference in body[].circle", circle],
])("a send is refused because JSON would lose the %s", (text, body) => {
  expect(() => queue().encode(body)).toThrow(`JSON would lose the ${text}: `);
  expect(() => queue().encode(body)).not.toThrow("secret");
});

it("whatever loses no data is sent as JSON.stringify writes it, without a warning", async () => {
  class Person {
    static #count = 0;
    name = "Ada";
    static next() {
      // biome-ignore lint/complexity/noThisInStatic: it must not count as a field of an instance
      return this.#count++;
    }
    get greeting() {
      return this.#greet();
    }
    #greet() {
      return `Hello, ${this.name}`;
    }
  }
  class Exact extends Money {
    toJSON() {
      return { cents: this.cents };
    }
  }
  const [warnings, twice] = [watchWarnings(), { a: 1 }];
  const body = [
    ...[new Date(0), new URL("https://example.com"), new Person(), new Exact(), new (class Empty {})()],
    ...[twice, twice, Object("a"), Object.create(null), JSON.parse('{"__proto__":{"a":1}}')],
    ...[{ type: "Buffer", data: [1] }, { absent: undefined }, runInNewContext("({ empty: {}, list: [] })")],
    { a: [{ toJSON: (key: string) => key }], raw: Object(JSON).rawJSON("12345678901234567890") },
  ];
  expect([(await queue().encode(body)).body, warnings]).toEqual([JSON.stringify(body), []]);
});

it("a class that only mentions a private field is sent", () => {
  const noted = runInNewContext("new (class { a = 1; note() { return 'this.#b' /* this.#c */ } })()");
  expect(queue().encode(noted)).toMatchObject({ body: '{"a":1}' });
});

it("no getter or toJSON runs twice", async () => {
  const read = vi.fn(() => "2030-01-31T09:00:00.000Z");
  await queue().encode([Object.defineProperty({}, "due", { get: read, enumerable: true }), { toJSON: read }]);
  expect(read).toHaveBeenCalledTimes(2);
});

it("a body that is too large is refused before all of it is read", async () => {
  const [most, read] = [1024 * 1024, vi.fn()];
  const blob = Object.assign(new Blob([new Uint8Array(most + 1)]), { arrayBuffer: read });
  const bodies = [
    blob,
    new Uint8Array(most + 1),
    ["x".repeat(most), { toJSON: read }],
    Array(2 ** 30),
    "é".repeat(most / 2),
  ];
  for (const body of bodies) await expect(queue().send(body)).rejects.toMatchObject({ code: "payload-too-large" });
  expect(() => queue().encode("é".repeat(most), { contentType: "text/plain" })).toThrow("store a larger one elsewhere");
  expect(read).not.toHaveBeenCalled();
  expect((await queue().encode("x".repeat(most - 2))).body).toHaveLength(most);
});

it("a result that JSON would damage is not kept, and its job is done", async () => {
  const reports = await queue("reports").declare();
  await reports.send(1, { key: "a" });
  await using _ = reports.consume(() => ({ sums: new Map() }), { keepResults: true, waitSeconds: 0 });
  expect(await reports.outcome("a", { waitSeconds: 100 })).toEqual({
    state: "done",
    reason: expect.stringContaining("JSON would lose the Map in result.sums"),
  });
});

it("the compiler promises a Date only where a schema makes one", () => {
  type Json = string | Json[] | { [name: string]: Json };
  type Invoice = { readonly due: Date; paid?: Date | null; lines: readonly { at: Date }[] };
  type Arrived = { readonly due: string; paid?: string | null; lines: readonly { at: string }[] };
  const schema = z.object({ due: z.coerce.date() });
  const invoices = connect().queue<Invoice, { at: Date }>("a");
  expectTypeOf(connect().queue<Json>("a")).toEqualTypeOf<Queue<Json>>();
  expectTypeOf(connect().queue<Uint8Array>("a")).toEqualTypeOf<Queue<Uint8Array>>();
  expectTypeOf(connect().queue<{ due: Date }>("a", { schema })).toEqualTypeOf<Queue<{ due: Date }>>();
  expectTypeOf(async (db: Transactions<pg.PoolClient>, invoice: Invoice) => {
    await invoices.send(invoice);
    await db.transaction((tx) => tx.send(invoices, invoice));
    invoices.consume(({ body }) => ({ at: new Date(body.due satisfies string) }));
    db.consumeBatch(invoices, ([first]) => expectTypeOf(first?.body).toEqualTypeOf<Arrived | undefined>());
    db.consume<Invoice>("a", ({ body }) => expectTypeOf(body).toEqualTypeOf<Arrived>());
    db.handler<Invoice>(({ body }) => expectTypeOf(body).toEqualTypeOf<Arrived>(), { concurrency: 2 });
    db.handler(({ body }) => expectTypeOf(body.due).toEqualTypeOf<Date>(), { schema });
    // @ts-expect-error The handler would get a string.
    db.consume("a", ({ body }: Message<Invoice>) => body.due);
    return (await invoices.outcome("a")).value?.at;
  }).returns.resolves.toEqualTypeOf<string | undefined>();
});

it("serialize is refused without a schema, and unless it is a function", () => {
  expect(() => queue("a", { serialize: String })).toThrow("queue a has serialize and no schema");
  expect(() => connect().exchange("a", { serialize: String })).toThrow("exchange a has serialize and no schema");
  expect(() => queue("a", { schema: z.any(), serialize: true as never })).toThrow("must be a function");
});

it("a body is refused if its schema can't read what serialize has made of it", () => {
  expect(() => queue("a", { schema: z.number(), serialize: String }).encode(1)).toThrow("does not fit its schema");
});

it("received bytes stay a Uint8Array, whose toString is that of a Buffer", () => {
  const bytes = decodeBody({ body: "aGk=", bodyEncoding: "base64" }) as Buffer;
  deepStrictEqual(structuredClone(bytes), bytes);
  deepStrictEqual(bytes, new Uint8Array([104, 105]));
  expect([bytes.toString("base64"), bytes.toString("utf8", 1), `${bytes}`]).toEqual(["aGk=", "i", "hi"]);
});

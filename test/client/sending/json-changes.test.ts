import { deepStrictEqual } from "node:assert";
import { runInNewContext } from "node:vm";
import { expect, it, vi } from "vitest";
import * as z from "zod";
import { Cairn, type QueueOptions } from "../../../client/src/index.ts";
import { decodeBody } from "../../../client/src/sending/encoding.ts";
import { useService } from "../../support/service.ts";
import { watchWarnings } from "../support/watch-warnings.ts";

const service = useService();
const connect = () => new Cairn({ url: service.baseUrl });
const queue = (name = "orders", options: QueueOptions<unknown> = {}) => connect().queue(name, options);

class Token {
  readonly #text = "secret";
  read = () => this.#text;
}
class Vault {
  readonly #text = "secret";
  get text() {
    return this.#text;
  }
}

it.each([
  ["the Buffer in body.file arrives as an object with numbers", { a: { b: [{}] }, file: Buffer.from("secret") }],
  ["the Uint8Array in body.files[].bytes", { files: [null, { bytes: runInNewContext("new Uint8Array(1)") }] }],
  ["the Error in body arrives as an object without its message", Object.assign(new Error("secret"), { code: 1 })],
  ["the invalid Date in body.due arrives as null", { due: new Date("secret") }],
  ["the RegExp in body.users.* arrives as {}", { users: { "secret@example.com": /secret/ } }],
  ["the Vault in body[] arrives as {}", [new Vault()]],
  ["the function in body.read arrives as undefined", new Token()],
  ["the undefined in body.ids[] arrives as null", { ids: [1, undefined] }],
  ["the URL in body.link arrives as a string", { link: new URL("https://example.com/secret") }],
])("a send keeps its JSON, and warns that %s", async (text, body) => {
  const warnings = watchWarnings();
  expect((await queue().encode(body)).body).toBe(JSON.stringify(body));
  expect(warnings).toEqual([expect.stringContaining(`CAIRN_VALUE_CHANGED: on queue orders, ${text}`)]);
  expect(warnings.join()).not.toContain("secret");
});

it("plain data causes no warning, and no getter or toJSON runs twice", async () => {
  const warnings = watchWarnings();
  const read = vi.fn(() => "2030-01-31T09:00:00.000Z");
  await queue().encode([
    Object.defineProperty({ absent: undefined }, "due", { get: read, enumerable: true }),
    { toJSON: read },
    { type: "Buffer", data: [1] },
    Object.create(null),
    runInNewContext("({ empty: {}, list: [] })"),
  ]);
  expect(warnings).toEqual([]);
  expect(read).toHaveBeenCalledTimes(2);
});

it("each queue warns once of its dates, unless it has a schema", async () => {
  const warnings = watchWarnings();
  for (const name of ["a", "b", "a"]) await queue(name).encode({ due: new Date(), paid: new Date() });
  await queue("c", { schema: z.any() }).encode({ due: new Date(), paid: new Date(Number.NaN) });
  expect(warnings.map((text) => text.split(" arrives")[0])).toEqual([
    "CAIRN_DATE_AS_STRING: on queue a, the Date in body.due",
    "CAIRN_DATE_AS_STRING: on queue b, the Date in body.due",
    "CAIRN_VALUE_CHANGED: on queue c, the invalid Date in body.paid",
  ]);
});

it("a result that JSON changes warns, and its job is done", async () => {
  const warnings = watchWarnings();
  const reports = await queue("reports").declare();
  await reports.send(1, { key: "a" });
  await using _ = reports.consume(() => ({ sums: new Map(), mean: Number.NaN }), { keepResults: true, waitSeconds: 0 });
  expect(await reports.outcome("a", { waitSeconds: 100 })).toEqual({ state: "done", value: { sums: {}, mean: null } });
  expect(warnings.join()).toMatch(/on queue reports, the Map in result.sums .* the NaN in result.mean/);
});

it("the refusal of a BigInt names its field and the way out", () => {
  expect(() => queue().encode({ user: { id: 1n } })).toThrow(/BigInt, in body.user.id: .* schema and serialize/);
});

it("serialize is refused without a schema, and unless it is a function", () => {
  expect(() => queue("a", { serialize: String })).toThrow("queue a has serialize and no schema");
  expect(() => connect().exchange("a", { serialize: String })).toThrow("exchange a has serialize and no schema");
  expect(() => queue("a", { schema: z.any(), serialize: true as never })).toThrow("must be a function");
});

it("a body is refused if its schema can't read what serialize has made of it", () => {
  expect(() => queue("a", { schema: z.number(), serialize: String }).encode(1)).toThrow("does not fit its schema");
});

it("received bytes stay a Uint8Array, whose toString takes an encoding or warns", () => {
  const warnings = watchWarnings();
  const bytes = decodeBody({ body: "aGk=", bodyEncoding: "base64" }) as Buffer;
  deepStrictEqual(structuredClone(bytes), bytes);
  deepStrictEqual(bytes, new Uint8Array([104, 105]));
  expect([bytes.toString("base64"), bytes.toString("utf8", 1), warnings]).toEqual(["aGk=", "i", []]);
  expect([`${bytes}`, warnings]).toEqual(["104,105", [expect.stringContaining("Buffer.from(body)")]]);
});

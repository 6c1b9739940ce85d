/**
 * Requests to every route, made from the OpenAPI document: valid ones, and valid ones with something wrong in them. A text
 * in « » stands for what only the running test knows, or for JSON that no value can be (`resolve`).
 */
import * as fc from "fast-check";
import { openApiDocument } from "../../../scripts/openapi/document.ts";

export interface FuzzedRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | undefined;
}

/** The part of JSON Schema that the document uses. */
interface Schema {
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: Schema | boolean;
  readonly items?: Schema;
  readonly minItems?: number;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  readonly pattern?: string;
}

interface Parameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly schema: Schema;
}

interface Operation {
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: { readonly content: { readonly "application/json": { readonly schema: Schema } } };
}

const few = (kind: string, count: number) => Array.from({ length: count }, (_, i) => `«${kind} ${i}»`);
const xids = ["1.01.", "1.02.01", `2147483647.${"ff".repeat(64)}.${"00".repeat(64)}`];
const queues = ["a", "b", "c.d", "constructor", "x".repeat(127)];
const exchanges = ["e", "f", "amq.topic", "amq.fanout", "amq.match", "amq.direct"];

/** Cursors are opaque, so callers may send any bytes in their format. */
const hostileCursors = [`BINDING#${"x".repeat(2_000)}#q`, "BINDING#", "0 XID#1.01.", "99 ", "16 XID#", "a\0"].map(
  (text) => Buffer.from(text).toString("base64url"),
);

/** Fields and parameters with few valid values, so that calls use what other calls have created. */
const known: Readonly<Record<string, fc.Arbitrary<unknown>>> = {
  queue: fc.constantFrom(...queues),
  source: fc.constantFrom(...queues),
  to: fc.constantFrom(...queues),
  deadLetterQueue: fc.constantFrom(null, ...queues),
  exchange: fc.constantFrom(...exchanges),
  alternateExchange: fc.constantFrom(null, ...exchanges),
  key: fc.constantFrom("k", "SETTINGS", "x".repeat(127)),
  cron: fc.constantFrom(undefined, undefined, "* * * * *", "0 0 31 2 *", "L W # ? +", "*/0 1-0 * * 5#9"),
  timeZone: fc.constantFrom(undefined, undefined, "Pacific/Chatham", "+01:00", "語"),
  session: fc.constantFrom("s", "t"),
  id: fc.constantFrom("0123456789abcdef", "s"),
  xid: fc.constantFrom(...xids),
  deliveryIds: fc.array(fc.constantFrom(...few("deliveryId", 5)), { minLength: 1, maxLength: 5 }),
  cursor: fc.constantFrom(...few("cursor", 5), ...hostileCursors),
  messageId: fc.constantFrom("m", "語".repeat(255), "\u0001".repeat(255)),
  deduplicationId: fc.constantFrom("1", "2", "語".repeat(255)),
  bindingKey: fc.constantFrom("", "a.b", "#", "*.b", "語".repeat(255)),
  routingKey: fc.constantFrom("", "a.b", "語".repeat(255)),
  body: fc.constantFrom("", "QUJD", "QUJDRA==", '{"a":"\\"\\u0000"}'),
  join: fc.constantFrom(undefined, undefined, true),
  resume: fc.constantFrom(undefined, undefined, true),
  // No other call is sent while one waits.
  waitSeconds: fc.constant(0),
};

const valuesOf = (schema: Schema, name = ""): fc.Arbitrary<unknown> => {
  const own = Object.hasOwn(known, name) ? known[name] : undefined;
  if (own !== undefined) return own;
  if (schema.const !== undefined) return fc.constant(schema.const);
  if (schema.enum !== undefined) return fc.constantFrom(...schema.enum);
  if (schema.anyOf !== undefined) return fc.oneof(...schema.anyOf.map((one) => valuesOf(one)));
  const types = [schema.type ?? "string"].flat();
  return fc.oneof(...types.map((type) => valuesOfType(type, schema)));
};

const valuesOfType = (type: string, schema: Schema): fc.Arbitrary<unknown> => {
  switch (type) {
    case "object":
      return objectOf(schema);
    case "array":
      return fc
        .tuple(fc.array(valuesOf(schema.items ?? {}), { minLength: schema.minItems ?? 0, maxLength: 4 }), repeats)
        .map(([values, times]) => Array.from({ length: times }, () => values).flat());
    case "integer":
    case "number":
      return fc.integer({ min: schema.minimum ?? -10, max: schema.maximum ?? 1_000 });
    case "boolean":
      return fc.boolean();
    case "null":
      return fc.constant(null);
    case "string":
      return schema.pattern === undefined
        ? fc.string({ unit: "binary", minLength: schema.minLength ?? 0, maxLength: 100 })
        : fc.stringMatching(new RegExp(schema.pattern));
    default:
      throw new Error(`the fuzzer knows no ${type}`);
  }
};

/** Usually one; sometimes up to the allowed maximum, or more. */
const repeats = fc.oneof({ weight: 20, arbitrary: fc.constant(1) }, { weight: 1, arbitrary: fc.nat(200) });

const objectOf = ({ properties = {}, required = [], additionalProperties: more }: Schema): fc.Arbitrary<object> => {
  const own = Object.entries(properties).map(([name, schema]) => [name, valuesOf(schema, name)] as const);
  // An acquire and a sync would wait.
  const requiredKeys = [...required, ...("waitSeconds" in properties ? ["waitSeconds"] : [])];
  const named = fc.record(Object.fromEntries(own), { requiredKeys });
  return typeof more === "object" ? fc.dictionary(fc.string({ unit: "binary" }), valuesOf(more)) : named;
};

const deep = (open: string, close: string) => open.repeat(20_000) + close.repeat(20_000);

/** Named JSON texts that `JSON.stringify` would not produce. */
const rawJson: Readonly<Record<string, string>> = {
  arrays: deep("[", "]"),
  objects: `${'{"a":'.repeat(20_000)}0${"}".repeat(20_000)}`,
  entries: JSON.stringify(Array(200_000).fill({})),
  fields: JSON.stringify(Object.fromEntries(Array.from({ length: 200_000 }, (_, i) => [`k${i}`, null]))),
  targets: JSON.stringify(Array(500).fill({ queue: "a", messages: Array(500).fill({ text: 1 }) })),
  refusal: '{"refusal":1}',
  rounded: "9007199254740993",
  infinite: "1e999",
  tiny: "1e-999",
  long: "9".repeat(400),
  half: '"\\ud800"',
  nul: '"\\u0000"',
  twice: '{"a":1,"a":2,"__proto__":{"b":1}}',
  text: `"${"x".repeat(100_000)}"`,
  controls: `"${"\\u0001".repeat(20_000)}"`,
  // The longest allowed text, with three bytes a character.
  wide: `"${"\uffff".repeat(255)}"`,
};

const hostileTexts = [
  ...["", " ", ".", "..", "#", "a#b", "a/b", "\0", "\n", "%", "null", "-1", "1.5", "99999999999999999999", "1e3"],
  ...["__proto__", "toString", "amq.nothing", "é", "\u{1F600}", "\uffff".repeat(400), "x".repeat(3_000)],
];

const hostileValue: fc.Arbitrary<unknown> = fc.oneof(
  fc.constantFrom(...Object.keys(rawJson).map((name) => `«raw ${name}»`)),
  fc.constantFrom(...hostileTexts),
  fc.constantFrom(null, true, 0, -1, 1.5, 2 ** 53, 1e21, [], {}, [[]], [null], { a: {} }),
  fc.jsonValue(),
);

/** The value with one of its parts replaced. */
const spoiled = (value: unknown, place: number, other: unknown): unknown => {
  let left = place;
  const visit = (at: unknown): unknown => {
    if (left-- === 0) return other;
    if (Array.isArray(at)) return at.map(visit);
    if (typeof at !== "object" || at === null) return at;
    return Object.fromEntries(Object.entries(at).map(([name, one]) => [name, visit(one)]));
  };
  return visit(value);
};

const bodyOf = (schema: Schema | undefined): fc.Arbitrary<string | undefined> => {
  const valid = schema === undefined ? fc.constant({}) : valuesOf(schema);
  const json = valid.map((value) => JSON.stringify(value));
  const wrong = fc
    .tuple(valid, fc.nat(12), hostileValue)
    .map(([value, place, other]) => JSON.stringify(spoiled(value, place, other)) ?? "");
  const more = fc
    .tuple(valid, fc.string({ unit: "binary" }), hostileValue)
    .map(([value, name, other]) => JSON.stringify({ ...(value as object), [name]: other }));
  const broken = fc
    .tuple(json, fc.nat(200), fc.string({ unit: "binary", maxLength: 3 }))
    .map(([text, at, inserted]) => {
      return text.slice(0, at) + inserted + text.slice(at + 1);
    });
  return fc.oneof(
    { weight: 12, arbitrary: json },
    { weight: 4, arbitrary: wrong },
    { weight: 1, arbitrary: more },
    { weight: 1, arbitrary: broken },
    { weight: 1, arbitrary: fc.constant(undefined) },
  );
};

const hostileText = fc.oneof(fc.constantFrom(...hostileTexts), fc.string({ unit: "binary" }));

/** Percent-encodes everything except the placeholders that are not resolved yet. */
const encoded = (text: string): string => (text.startsWith("«") ? text : encodeURIComponent(text.toWellFormed()));

const mostly = <T>(valid: fc.Arbitrary<T>, hostile: fc.Arbitrary<T>): fc.Arbitrary<T> =>
  fc.oneof({ weight: 12, arbitrary: valid }, { weight: 1, arbitrary: hostile });

const textOf = (schema: Schema, name: string) => mostly(valuesOf(schema, name).map(String), hostileText).map(encoded);

const queryOf = (parameters: readonly Parameter[]): fc.Arbitrary<string> => {
  const own = parameters.map(({ name, schema }) => textOf(schema, name).map((text) => `${name}=${text}`));
  // Without it, a completions call would not wait either.
  const any = fc.tuple(...own.map((one) => fc.option(one, { nil: undefined })));
  const wrong = fc.constantFrom("limit=1&limit=2", "unknown=1", "&&=", "%00=%ff", "__proto__=1", "a".repeat(5_000));
  return mostly(
    any.map((all) => all.filter((one) => one !== undefined).join("&")),
    wrong,
  );
};

const pathOf = (path: string, parameters: readonly Parameter[]): fc.Arbitrary<string> =>
  fc
    .tuple(...parameters.map(({ name, schema }) => textOf(schema, name).map((text) => [name, text] as const)))
    .map((all) => all.reduce((text, [name, value]) => text.replace(`{${name}}`, () => value), path));

/** Headers have no control characters and only Latin-1. */
const headerText = fc.stringMatching(/^[\x21-\x7e\xa1-\xff]{0,300}$/);

const contextHeaders: fc.Arbitrary<Readonly<Record<string, string>>> = fc.oneof(
  { weight: 4, arbitrary: fc.constant({}) },
  ...["s", "t"].map((session) => ({
    weight: 3,
    arbitrary: fc.record(
      {
        session: fc.constant(session),
        "session-epoch": fc.constant(`«epoch ${session}»`),
        xid: fc.constantFrom(...xids),
        prefer: fc.constant("respond-async"),
        "idempotency-key": fc.oneof(fc.constantFrom("1", "~".repeat(255)), fc.nat(1_000_000).map(String)),
      },
      { requiredKeys: ["session", "session-epoch"] },
    ),
  })),
  {
    weight: 1,
    arbitrary: fc.dictionary(
      fc.constantFrom("session", "session-epoch", "xid", "prefer", "idempotency-key", "content-type", "cookie"),
      headerText,
    ),
  },
);

const requestsOf = (path: string, method: string, inPath: readonly Parameter[], operation: Operation) => {
  const queries = (operation.parameters ?? []).filter((parameter) => parameter.in === "query");
  const schema = operation.requestBody?.content["application/json"].schema;
  return fc
    .tuple(
      pathOf(path, inPath),
      queryOf(queries),
      contextHeaders,
      method === "get" ? fc.constant(undefined) : bodyOf(schema),
    )
    .map(
      ([concrete, query, headers, body]): FuzzedRequest => ({
        method: method.toUpperCase(),
        path: query === "" ? concrete : `${concrete}?${query}`,
        headers,
        body,
      }),
    );
};

const { paths } = openApiDocument() as {
  readonly paths: Readonly<
    Record<string, { readonly parameters: readonly Parameter[] } & Readonly<Record<string, Operation>>>
  >;
};

/** Calls that others depend on are more frequent. An attach ends the session's earlier work. */
const weightOf = (path: string, method: string): number => {
  if (path.startsWith("/sessions")) return 1;
  return method === "put" || /(messages|deliveries|accept|start|end|prepare)$/.test(path) ? 4 : 2;
};

/** Every route of the document. */
export const requests: fc.Arbitrary<FuzzedRequest> = fc.oneof(
  ...Object.entries(paths).flatMap(([path, { parameters, ...operations }]) =>
    Object.entries(operations).map(([method, operation]) => ({
      weight: weightOf(path, method),
      arbitrary: requestsOf(path, method, parameters, operation),
    })),
  ),
);

/** Replaces the placeholders. `find` returns values from the test: the `n`th delivery id, or the epoch of a session. */
export const resolve = (
  { body, path, headers, ...request }: FuzzedRequest,
  find: (kind: string, which: string) => string,
): FuzzedRequest => {
  const filled = (text: string) => text.replace(/«(\w+) (\w+)»/g, (_, kind, which) => find(kind, which));
  return {
    ...request,
    path: filled(path),
    headers: Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, filled(value)])),
    body: body && filled(body.replace(/"«raw (\w+)»"/g, (mark, name) => rawJson[name] ?? mark)),
  };
};

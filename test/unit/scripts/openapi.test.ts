import { Ajv2020 } from "ajv/dist/2020.js";
import { describe, expect, it } from "vitest";
import { openApiDocument } from "../../../scripts/openapi/document.ts";
import { bindBody } from "../../../shared/api/requests/exchanges.ts";
import { enqueueBody } from "../../../shared/api/requests/messages.ts";
import { routes } from "../../../shared/api/routes.ts";

interface Parameter {
  readonly name: string;
  readonly in: string;
  readonly required: boolean;
}

const document = openApiDocument();

/** The value at a path of keys, such as `paths /queues get`. */
const saidAt = (...path: readonly (string | number)[]): unknown =>
  path.reduce<unknown>((at, key) => (at as Record<string | number, unknown>)[key], document);

const bodyOf = (path: string, method: string) =>
  ["paths", path, method, "requestBody", "content", "application/json", "schema", "properties"] as const;

describe("docs/openapi.json", () => {
  it("has the call that ends a wait, and its header on both calls", () => {
    for (const path of ["/waits/end", "/queues/{queue}/deliveries"]) {
      expect(saidAt("paths", path, "post", "parameters")).toContainEqual(expect.objectContaining({ name: "Wait-Id" }));
    }
  });

  it("has no broken references", () => {
    const text = JSON.stringify(document);
    const refs = [...text.matchAll(/"\$ref":"#\/([^"]+)"/g)].map(([, path = ""]) => path);
    expect(refs.length).toBeGreaterThan(100);
    for (const ref of new Set(refs)) {
      const target = ref.split("/").reduce<unknown>((at, name) => (at as Record<string, unknown>)?.[name], document);
      expect(target, ref).toBeTypeOf("object");
    }
  });

  it.each([
    [
      "headers of a message",
      [...bodyOf("/queues/{queue}/messages", "post"), "messages", "items", "properties"],
      "headers",
      enqueueBody,
      (value: unknown) => ({ messages: [{ body: "", headers: { k: value } }] }),
    ],
    [
      "arguments of a binding",
      bodyOf("/exchanges/{exchange}/bindings", "put"),
      "arguments",
      bindBody,
      (value: unknown) => ({ queue: "q", arguments: { k: value } }),
    ],
  ] as const)("allows the same types of value in %s as the service", (_, path, field, schema, of) => {
    const values = { string: "v", number: 1, boolean: true, null: null, object: {}, array: [] };
    const allowed = Object.entries(values).flatMap(([type, value]) =>
      schema.safeParse(of(value)).success ? [type] : [],
    );
    expect(saidAt(...path, field, "additionalProperties", "type")).toEqual(allowed);
  });

  it("requires the same query parameters as the service", () => {
    const required = routes.flatMap(({ method, path }) => {
      const parameters = saidAt("paths", path, method.toLowerCase(), "parameters") as readonly Parameter[] | undefined;
      return (parameters ?? []).flatMap((one) =>
        one.in === "query" && one.required ? [`${method} ${path} ${one.name}`] : [],
      );
    });
    expect(required).toEqual([
      "GET /queues/{queue}/waits sequence",
      "GET /queues/{queue}/branch xid",
      "GET /queues/{queue}/keys key",
      "GET /queues/{queue}/outcomes key",
      "DELETE /queues/{queue}/keys key",
      "GET /cohorts id",
      "DELETE /exchanges/{exchange}/bindings queue",
    ]);
  });
});

type Schema = Readonly<Record<string, unknown>>;
type Found = readonly [pointer: string, schema: Schema];

const escaped = (key: string): string => encodeURIComponent(key.replaceAll("~", "~0").replaceAll("/", "~1"));

const childrenOf = (pointer: string, value: unknown): readonly Found[] =>
  Object.entries(value ?? {}).flatMap(([key, child]) =>
    typeof child === "object" && child !== null ? [[`${pointer}/${escaped(key)}`, child as Schema] as const] : [],
  );

/** The schemas of parameters, headers, bodies and components. */
const outermost = ([pointer, value]: Found): readonly Found[] =>
  /\/schema$|^#\/components\/schemas\/\w+$/.test(pointer)
    ? [[pointer, value]]
    : childrenOf(pointer, value).flatMap(outermost);

const withNested = ([pointer, schema]: Found): readonly Found[] => [
  [pointer, schema],
  ...childrenOf(pointer, schema)
    .flatMap(([at, child]): readonly Found[] => {
      if (/\/(properties|anyOf|oneOf|allOf|prefixItems)$/.test(at)) return childrenOf(at, child);
      return /\/(items|additionalProperties|propertyNames|not)$/.test(at) ? [[at, child]] : [];
    })
    .flatMap(withNested),
];

/** What a strict validator finds, and how many defaults and examples it has checked. */
function validated(openApi: object): { readonly faults: readonly string[]; readonly values: number } {
  const formats = { "date-time": (text: string) => !Number.isNaN(Date.parse(text)) };
  const ajv = new Ajv2020({ strict: true, allowUnionTypes: true, formats, code: { optimize: false } });
  // These are no keywords of JSON Schema. As part of one, the document resolves its own references.
  ajv.addVocabulary(Object.keys(openApi)).addSchema(openApi, "api");
  const faults: string[] = [];
  let values = 0;
  const schemas = outermost(["#", openApi as Schema]);
  for (const [pointer, schema] of schemas) {
    if (!ajv.validateSchema(schema)) faults.push(`${pointer}: ${ajv.errorsText()}`);
    // Throws at an unknown keyword or format, a broken pattern, and keywords that contradict each other.
    else ajv.getSchema(`api${pointer}`);
  }
  for (const [pointer, schema] of schemas.flatMap(withNested)) {
    for (const value of [...("default" in schema ? [schema.default] : []), ...((schema.examples ?? []) as unknown[])]) {
      values++;
      if (!ajv.validate(`api${pointer}`, value))
        faults.push(`${pointer}: ${JSON.stringify(value)} ${ajv.errorsText()}`);
    }
  }
  return { faults, values };
}

describe("a strict validator of JSON Schema 2020-12", () => {
  it("accepts each schema of the document, with each default and example", () => {
    const { faults, values } = validated(JSON.parse(JSON.stringify(document)));
    expect(faults).toEqual([]);
    expect(values).toBeGreaterThan(100);
  });

  it.each([
    { type: "array", prefixItems: [] },
    { type: "object", properties: { a: { type: "string", pattern: "^a+$", default: "" } } },
    { type: "array", items: { anyOf: [{ type: "integer", examples: [1, 1.5] }] } },
  ])("refuses %j", (schema) => {
    expect(validated({ paths: { "/{a}": { schema } } }).faults).toHaveLength(1);
  });
});

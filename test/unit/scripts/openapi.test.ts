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
      "GET /queues/{queue}/keys key",
      "DELETE /queues/{queue}/keys key",
      "DELETE /exchanges/{exchange}/bindings queue",
    ]);
  });
});

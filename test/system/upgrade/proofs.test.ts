/** The client takes only Cairn's answers for a success. Those of every release must pass for Cairn's. */
import { gunzipSync } from "node:zlib";
import { expect, it } from "vitest";
import { isSuccess } from "../../../client/src/http/proofs.ts";
import today from "../../../docs/openapi.json" with { type: "json" };
import type { Json } from "./openapi-breaks.ts";
import { fixture, withInterfaces } from "./releases.ts";

const documents = withInterfaces.map((one): [string, Json] => [
  one,
  JSON.parse(String(gunzipSync(fixture(one, "openapi.json.gz")))),
]);

it.each([...documents, ["today", today]])("the client recognizes the smallest answers of %s", (_, document) => {
  /** Each list has one item. */
  const smallest = (schema: Json): unknown => {
    if (schema.$ref) return smallest(document.components.schemas[schema.$ref.split("/").pop()]);
    if (schema.anyOf) return smallest(schema.anyOf[0]);
    if (schema.enum || "const" in schema) return schema.enum?.[0] ?? schema.const;
    if (schema.items) return [smallest(schema.items)];
    const [type] = [schema.type].flat();
    if (type !== "object") return { string: "", integer: 0, number: 0, boolean: false }[type as string];
    return Object.fromEntries((schema.required ?? []).map((name: string) => [name, smallest(schema.properties[name])]));
  };
  const body = { messages: [1], deliveryIds: [1], prepare: [1], commit: [1] };
  const answers = Object.entries<Json>(document.paths).flatMap(([path, operations]) =>
    Object.entries<Json>(operations).flatMap(([method, { responses = {} }]) =>
      // The client asks for no stored command, which is answered with 202.
      ["200", "201", "204"].flatMap((status) => {
        const schema = responses[status]?.content?.["application/json"].schema;
        const call = { method: method.toUpperCase(), path, body };
        return status in responses
          ? { ...call, isProven: isSuccess(call, Number(status), schema && smallest(schema)) }
          : [];
      }),
    ),
  );

  expect(answers.length).toBeGreaterThan(40);
  expect(answers.filter(({ isProven }) => !isProven)).toEqual([]);
});

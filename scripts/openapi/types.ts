/** Schemas of the OpenAPI document as TypeScript: the client package is compiled against them. */
import type { Schema } from "../../local/http/docs-page.ts";

export const typesOf = (schemas: object): string =>
  ["// Made by scripts/openapi.ts, with docs/openapi.json.", ...Object.entries(schemas).map(declarationOf)].join(
    "\n\n",
  );

const declarationOf = ([name, schema]: readonly [string, Schema]): string => `export type ${name} = ${typeOf(schema)};`;

const commentOf = ({ description }: Schema): string => (description === undefined ? "" : `\n/** ${description} */\n`);

const typeOf = (schema: Schema): string => {
  if (schema.$ref !== undefined) return schema.$ref.slice(schema.$ref.lastIndexOf("/") + 1);
  if (schema.const !== undefined) return JSON.stringify(schema.const);
  if (schema.enum !== undefined) return schema.enum.map((value) => JSON.stringify(value)).join(" | ");
  if (schema.anyOf !== undefined) return schema.anyOf.map(typeOf).join(" | ");
  return [schema.type ?? "unknown"]
    .flat()
    .map((type) => typeNamed(type, schema))
    .join(" | ");
};

const typeNamed = (type: string, { items = {}, properties, required = [], additionalProperties }: Schema): string => {
  if (type === "integer") return "number";
  if (type === "array") return `readonly (${typeOf(items)})[]`;
  if (type !== "object") return type;
  if (properties === undefined) {
    const value = typeof additionalProperties === "object" ? typeOf(additionalProperties) : "unknown";
    return `Readonly<Record<string, ${value}>>`;
  }
  const fields = Object.entries(properties).map(
    ([name, schema]) => `${commentOf(schema)}readonly ${name}${required.includes(name) ? "" : "?"}: ${typeOf(schema)};`,
  );
  return fields.length === 0 ? "object" : `{ ${fields.join(" ")} }`;
};

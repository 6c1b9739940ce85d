import * as z from "zod";
import { headerParameters, pathParameters, queryParameters, responseHeaders } from "../../shared/api/parameters.ts";
import { nameText } from "../../shared/api/requests/fields.ts";
import { enqueueBody } from "../../shared/api/requests/messages.ts";
import { timerBody } from "../../shared/api/requests/timers.ts";
import * as responses from "../../shared/api/responses.ts";
import { type DescribedRoute, endWaitRoute, introduction, routes } from "../../shared/api/routes.ts";
import { waitReasons } from "../../shared/broker/queues/inspect/explain-wait.ts";
import type { RefusalCode } from "../../shared/domain/refusal.ts";
import { problemOf } from "../../shared/edge/http/problem.ts";
import { version } from "../../shared/version.ts";

/** The OpenAPI 3.1 document of `shared/api/`. */
export const openApiDocument = (): object => ({
  openapi: "3.1.0",
  info: { title: "Cairn", version, description: introduction },
  tags: [...new Set(routes.map(({ tag }) => tag))].map((name) => ({ name })),
  paths: Object.fromEntries(
    [...Map.groupBy([...routes, endWaitRoute], ({ path }) => path)].map(([path, ofPath]) => [
      path,
      {
        parameters: pathParameters(path),
        ...Object.fromEntries(ofPath.map((route) => [route.method.toLowerCase(), operationObject(route)])),
      },
    ]),
  ),
  components: {
    schemas: responseSchemas(),
    headers: responseHeaders,
    responses: {
      Problem: problemResponse({}),
      RetryableProblem: problemResponse({ "Retry-After": { $ref: "#/components/headers/Retry-After" } }),
    },
    securitySchemes: {
      sigv4: {
        type: "apiKey",
        in: "header",
        name: "Authorization",
        description:
          "AWS Signature Version 4 for the service `execute-api`. The caller needs the permission `execute-api:Invoke`. The roles that `security` lists for a call are scopes: each entry allows it, and an entry with two needs both.",
        "x-amazon-apigateway-authtype": "awsSigv4",
      },
    },
  },
});

/** The schemas from which the client's types are made. */
export const clientSchemas = (): object => ({
  ...responseSchemas(),
  MessageInput: requestSchema(enqueueBody.shape.messages.element),
  TimerInput: requestSchema(timerBody),
});

const operationObject = (route: DescribedRoute): object => {
  const { body, query } = route;
  const parameters = [...headerParameters(route.headers ?? []), ...queryParameters(query, querySchema)];
  return {
    operationId: route.lambda.replaceAll(/[/-](\w)/g, (_, letter: string) => letter.toUpperCase()),
    tags: [route.tag],
    summary: route.summary,
    ...(route.description !== undefined && { description: [route.description].flat().join("\n\n") }),
    security:
      route.scopes === "public" ? [] : route.scopes.map((scope) => ({ sigv4: [scope, route.alsoNeeds ?? []].flat() })),
    ...(parameters.length > 0 && { parameters }),
    ...(body !== undefined && { requestBody: requestBody(body) }),
    responses: { ...responseObjects(route), ...problemObjects(route) },
  };
};

const requestBody = (schema: z.ZodType): object => ({
  required: !schema.safeParse({}).success,
  content: { "application/json": { schema: requestSchema(schema) } },
});

const headers = {
  "Consumed-Capacity": { $ref: "#/components/headers/Consumed-Capacity" },
  "Cairn-Features": { $ref: "#/components/headers/Cairn-Features" },
};

const responseObjects = ({ responses: byStatus }: DescribedRoute): object =>
  Object.fromEntries(
    Object.entries(byStatus).map(([status, [when, body]]) => [
      status,
      {
        description: when,
        headers,
        ...(body !== undefined && { content: { "application/json": { schema: { $ref: uriOf(body) } } } }),
      },
    ]),
  );

/** Every call can return these. */
const always: readonly RefusalCode[] = ["invalid-argument", "payload-too-large", "internal-error", "unavailable"];

const problemObjects = (route: DescribedRoute): object => {
  const codes = [...always, ...(route.problems ?? [])];
  const byStatus = Map.groupBy(codes, (code) => problemOf({ refusal: code, detail: "" }).statusCode);
  return Object.fromEntries(
    [...byStatus].map(([status, ofStatus]) => [
      status,
      {
        $ref: `#/components/responses/${status === 503 ? "RetryableProblem" : "Problem"}`,
        description: ofStatus.map((code) => `\`${code}\``).join(", "),
      },
    ]),
  );
};

const problemResponse = (more: object): object => ({
  description:
    "The call was refused. `code` is the reason for programs, `detail` for people; `errors` lists invalid fields. With `other-outcome`, `state` is how the branch ended or will end, and `xa` is the XA status if there is one.",
  headers: { ...headers, ...more },
  content: { "application/problem+json": { schema: { $ref: uriOf("problem") } } },
});

const capitalized = (name: string): string => name.charAt(0).toUpperCase() + name.slice(1);

const uriOf = (name: string): string => `#/components/schemas/${capitalized(name)}`;

/** Every exported schema of `responses.ts`, by name. Nested ones are references. */
const responseSchemas = (): object => {
  const registry = z.registry<{ id: string }>();
  for (const [name, schema] of Object.entries(responses)) registry.add(schema, { id: capitalized(name) });
  const override: Override = (one) => {
    spellOut(one);
    // Later versions may add fields, so clients must accept them. The service's own tests are strict.
    if (one.jsonSchema.additionalProperties === false) delete one.jsonSchema.additionalProperties;
  };
  const { schemas } = z.toJSONSchema(registry, { uri: uriOf, override });
  return Object.fromEntries(
    Object.entries(schemas).map(([name, { $id: _, $schema: __, ...schema }]) => [name, schema]),
  );
};

type Override = NonNullable<z.core.ToJSONSchemaParams["override"]>;

/** Describes checks that the validator makes in code, as far as JSON Schema can. */
const spellOut: Override = ({ zodSchema, jsonSchema }) => {
  if (zodSchema === nameText) Object.assign(jsonSchema, pathParameters("/{queue}")[0]?.schema);
  if (zodSchema === responses.messageWait.shape.reasons.element.shape.reason) jsonSchema.enum = [...waitReasons()];
  if (zodSchema._zod.def.type === "custom") {
    Object.assign(jsonSchema, { type: "object", additionalProperties: { type: valueTypesOf(zodSchema) } });
  }
  // Zod describes the empty list so, but JSON Schema wants at least one entry there.
  if (jsonSchema.prefixItems?.length === 0) delete jsonSchema.prefixItems;
  // Zod adds this bound to every integer.
  if (jsonSchema.maximum === Number.MAX_SAFE_INTEGER) delete jsonSchema.maximum;
};

const values = { string: "", number: 0, boolean: false, null: null };

/** The value types that an object with custom checks accepts, found by trying each. */
const valueTypesOf = (schema: z.core.$ZodType): readonly string[] =>
  Object.entries(values).flatMap(([type, value]) => (z.safeParse(schema, { k: value }).success ? [type] : []));

const requestSchema = (schema: z.ZodType, io: "input" | "output" = "input"): z.core.JSONSchema.JSONSchema => {
  const { $schema: _, ...rest } = z.toJSONSchema(schema, { io, unrepresentable: "any", override: spellOut });
  // Zod leaves them out if a field is preprocessed.
  const examples = schema.meta()?.examples;
  return Array.isArray(examples) ? { ...rest, examples } : rest;
};

/** Numbers in a query string are validated as text, but documented as integers. */
const querySchema = (schema: z.ZodType): object => {
  const asValue = requestSchema(schema, "output");
  return asValue.type === "number" ? { ...asValue, type: "integer" } : requestSchema(schema);
};

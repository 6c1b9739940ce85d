import * as z from "zod";
import { type Route, routes } from "../../cdk/routes.ts";
import { type Handler, loadLambda } from "../../local/handlers.ts";
import type { RefusalCode } from "../../shared/domain/refusal.ts";
import type { RouteSpec } from "../../shared/edge/parsing.ts";
import { problemOf } from "../../shared/edge/problem.ts";
import { nameText } from "../../shared/edge/schemas/fields.ts";
import { enqueueBody } from "../../shared/edge/schemas/messages.ts";
import { version } from "../../shared/version.ts";
import { branchOperations, healthOperations, recoveryOperations, sessionOperations } from "./branches.ts";
import { exchangeOperations } from "./exchanges.ts";
import { deliveryOperations, queueOperations } from "./messages.ts";
import type { Operation, Operations } from "./operation.ts";
import { headerParameters, pathParameters, queryParameters, responseHeaders } from "./parameters.ts";
import * as responses from "./responses.ts";
import { storeOperations } from "./stores.ts";

const groups: readonly (readonly [tag: string, operations: Operations])[] = [
  ["health", healthOperations],
  ["queues", queueOperations],
  ["exchanges", exchangeOperations],
  ["deliveries", deliveryOperations],
  ["sessions", sessionOperations],
  ["branches", branchOperations],
  ["recovery", recoveryOperations],
  ["store", storeOperations],
];

/** Adds what the headers imply. */
const complete = (operation: Operation): Operation => {
  const { headers = [], responses, problems = [] } = operation;
  const isOfSession = headers.some((header) => header.startsWith("Session"));
  return {
    ...operation,
    responses: { ...(headers.includes("Prefer") && { 202: ["Stored as a command.", "command"] }), ...responses },
    problems: isOfSession ? ["session-fenced", ...problems] : problems,
  };
};

/** The schemas that each handler validates requests with. */
const specs = new Map(
  await Promise.all(
    routes.map(async ({ lambda }) => {
      const handler = (await loadLambda(lambda)) as Handler & { readonly spec: RouteSpec<object, object> };
      return [lambda, handler.spec] as const;
    }),
  ),
);

/** Every operation, by the handler's file below `lambdas/`. */
export const operations: Operations = Object.fromEntries(
  groups.flatMap(([, ofGroup]) => Object.entries(ofGroup)).map(([lambda, operation]) => [lambda, complete(operation)]),
);

const description = [
  "A message service with X/Open XA two-phase transaction branches.",
  "**Format.** Requests and responses are JSON in UTF-8. A body that a call does not need can be omitted. A field that is null counts as absent, unless its schema allows null; only `sequences` refuses null, which some languages send for an empty list. Unknown fields and query parameters are refused. Integers that can exceed 2^53 are decimal strings. Times are ISO 8601 in UTC. Names that begin with `amq.` are reserved for the standard exchanges.",
  "**Results.** A 2xx means that the request succeeded. Calls on several deliveries return 200 with an outcome for each. Every response has a `Consumed-Capacity` header. Responses stay below 4 MB: lists continue with `cursor`, and an acquire returns fewer messages than requested.",
  "**Errors** have the media type `application/problem+json`. Checks run in this order: format of the request, epoch of the session, conflicting flags, state. The gateway itself refuses unsigned and unauthorized calls with 403, in its own format.",
  "**Size.** A request may have 5 MiB, where each quote, backslash and line break counts as two bytes; a larger one is 413 `payload-too-large`. The gateway itself refuses requests over about 6 MB, or over 4.7 MB without `Content-Type: application/json`, with 413 in its own format.",
].join("\n\n");

/** The OpenAPI 3.1 document of `cdk/routes.ts`, with the schemas that the handlers check requests with. */
export const openApiDocument = (): object => ({
  openapi: "3.1.0",
  info: { title: "Cairn", version, description },
  tags: groups.map(([name]) => ({ name })),
  paths: Object.fromEntries(
    [...Map.groupBy(routes, ({ path }) => path)].map(([path, ofPath]) => [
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
          "AWS Signature Version 4 for the service `execute-api`. The caller needs the permission `execute-api:Invoke`. The roles that `security` lists for a call are scopes: each of them allows it.",
        "x-amazon-apigateway-authtype": "awsSigv4",
      },
    },
  },
});

/** The schemas from which the client's types are made. */
export const clientSchemas = (): object => ({
  ...responseSchemas(),
  MessageInput: requestSchema(enqueueBody.shape.messages.element),
});

const operationObject = (route: Route): object => {
  const operation = operations[route.lambda];
  if (operation === undefined) throw new Error(`tools/openapi/ does not describe ${route.method} ${route.path}`);
  const { body, query } = specs.get(route.lambda) ?? {};
  const parameters = [...headerParameters(operation.headers ?? []), ...queryParameters(query, querySchema)];
  return {
    operationId: route.lambda.replaceAll(/[/-](\w)/g, (_, letter: string) => letter.toUpperCase()),
    tags: groups.filter(([, ofGroup]) => route.lambda in ofGroup).map(([name]) => name),
    summary: operation.summary,
    ...(operation.description !== undefined && { description: [operation.description].flat().join("\n\n") }),
    security: route.scopes === "public" ? [] : route.scopes.map((scope) => ({ sigv4: [scope] })),
    ...(parameters.length > 0 && { parameters }),
    ...(body !== undefined && { requestBody: requestBody(body) }),
    responses: { ...responseObjects(operation), ...problemObjects(operation) },
  };
};

const requestBody = (schema: z.ZodType): object => ({
  required: !schema.safeParse({}).success,
  content: { "application/json": { schema: requestSchema(schema) } },
});

const headers = { "Consumed-Capacity": { $ref: "#/components/headers/Consumed-Capacity" } };

const responseObjects = ({ responses: byStatus }: Operation): object =>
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

const problemObjects = (operation: Operation): object => {
  const codes = [...always, ...(operation.problems ?? [])];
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
  if (zodSchema._zod.def.type === "custom") {
    Object.assign(jsonSchema, { type: "object", additionalProperties: { type: valueTypesOf(zodSchema) } });
  }
  // Zod adds this bound to every integer.
  if (jsonSchema.maximum === Number.MAX_SAFE_INTEGER) delete jsonSchema.maximum;
};

const values = { string: "", number: 0, boolean: false, null: null };

/** The value types that an object with custom checks accepts, found by trying each. */
const valueTypesOf = (schema: z.core.$ZodType): readonly string[] =>
  Object.entries(values).flatMap(([type, value]) => (z.safeParse(schema, { k: value }).success ? [type] : []));

const requestSchema = (schema: z.ZodType, io: "input" | "output" = "input"): z.core.JSONSchema.JSONSchema => {
  const { $schema: _, ...rest } = z.toJSONSchema(schema, { io, unrepresentable: "any", override: spellOut });
  return rest;
};

/** Numbers in a query string are validated as text, but documented as integers. */
const querySchema = (schema: z.ZodType): object => {
  const asValue = requestSchema(schema, "output");
  return asValue.type === "number" ? { ...asValue, type: "integer" } : requestSchema(schema);
};

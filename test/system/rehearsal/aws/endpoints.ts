/** The endpoints of AWS that the functions call. Each asks IAM first. */
import { type IncomingMessage, request as post } from "node:http";
import type { Reply } from "../../../../local/http/reply.ts";
import type { Services } from "./account.ts";
import { FUNCTION } from "./lambda.ts";
import { callerOf, jsonReply, type Request } from "./request.ts";
import { arnOf, unknown } from "./state.ts";

type Need = readonly [action: string, resource: string];

/** The parameters that name a resource. */
interface Input {
  readonly TableName?: string;
  readonly IndexName?: string;
  readonly RequestItems?: object;
  readonly TransactItems?: readonly Readonly<Record<string, Input>>[];
  readonly QueueUrl?: string;
  readonly SecretId?: string;
}

export async function callAws(services: Services, service: string, request: Request): Promise<Reply> {
  const { state, iam, engines } = services;
  const refusal = (...needs: readonly Need[]): Reply | undefined => {
    const need = needs.find(([action, arn]) => !iam.allows(callerOf(request, service), `${service}:${action}`, arn));
    const message = `User is not authorized to perform: ${service}:${need?.[0]} on resource: ${need?.[1]}`;
    return need && errorReply(service === "dynamodb" ? 400 : 403, "AccessDeniedException", message);
  };
  if (service === "lambda") {
    const call = /^(?:GET|POST) \/2015-03-31\/functions\/([^/]+)(\/invocations)?$/;
    const [, encoded, isInvoke] = call.exec(`${request.method} ${request.url}`) ?? [];
    if (encoded === undefined) throw unknown(`the call ${request.url} of Lambda`);
    const name = decodeURIComponent(encoded);
    const arn = name.startsWith("arn:") ? name : arnOf("lambda", `function:${name}`);
    const refused = refusal([isInvoke ? "InvokeFunction" : "GetFunction", arn]);
    const target = state.find(FUNCTION, arn);
    if (refused || !target) return refused ?? errorReply(404, "ResourceNotFoundException", `no function ${arn}`);
    if (isInvoke) return invoke(services, arn, request);
    const { ReservedConcurrentExecutions: reserved } = target.properties;
    return jsonReply(200, reserved === undefined ? {} : { Concurrency: { ReservedConcurrentExecutions: reserved } });
  }
  if (service === "cloudformation") {
    const form = new URLSearchParams(request.body.toString());
    if (form.get("Action") !== "DescribeStackEvents") throw unknown(`the call ${form.get("Action")} of CloudFormation`);
    if (state.throttledCalls > 0) {
      state.throttledCalls--;
      const body =
        "<ErrorResponse><Error><Code>Throttling</Code><Message>Rate exceeded</Message></Error></ErrorResponse>";
      return { status: 400, headers: { "content-type": "text/xml" }, body: Buffer.from(body) };
    }
    return refusal(["DescribeStackEvents", form.get("StackName") ?? ""]) ?? stackEvents(services, form);
  }
  const operation = String(request.headers["x-amz-target"]).replace(/.*\./, "");
  const input: Input = JSON.parse(request.body.toString());
  if (service === "dynamodb") return refusal(...tableNeeds(operation, input)) ?? forward(engines.dynamodb, request);
  if (service === "sqs") {
    const arn = state.find("AWS::SQS::Queue", input.QueueUrl ?? "")?.attributes.Arn ?? `the queue "${input.QueueUrl}"`;
    return refusal([operation.replace(/Batch$/, ""), arn]) ?? forward(engines.sqs, request);
  }
  if (service === "secretsmanager" && operation === "GetSecretValue") {
    const secret = state
      .all("AWS::SecretsManager::Secret")
      .find(({ properties }) => properties.Name === input.SecretId);
    if (secret === undefined) return errorReply(400, "ResourceNotFoundException", "there is no such secret");
    return refusal([operation, secret.ref]) ?? jsonReply(200, { SecretString: secret.properties.SecretString });
  }
  throw unknown(`the call ${operation} of ${service}`);
}

/** In pages of ten, the newest first. */
function stackEvents({ state }: Services, form: URLSearchParams): Reply {
  const events = state.events.filter(({ StackId }) => StackId === form.get("StackName"));
  const end = Number(form.get("NextToken") ?? events.length);
  const tag = ([name, text]: readonly string[]): string => `<${name}>${text}</${name}>`;
  const page = events.slice(Math.max(0, end - 10), end).toReversed();
  const members = page.map((event) => tag(["member", Object.entries(event).map(tag).join("")]));
  const result = tag(["StackEvents", members.join("")]) + (end > 10 ? tag(["NextToken", `${end - 10}`]) : "");
  const body = tag(["DescribeStackEventsResponse", tag(["DescribeStackEventsResult", result])]);
  return { status: 200, headers: { "content-type": "text/xml" }, body: Buffer.from(body) };
}

const inTransaction: Readonly<Record<string, string>> = {
  Get: "GetItem",
  Put: "PutItem",
  Update: "UpdateItem",
  Delete: "DeleteItem",
  ConditionCheck: "ConditionCheckItem",
};

/** IAM has no actions for transactions: they need those of their parts. */
function tableNeeds(operation: string, { TableName, IndexName, RequestItems, TransactItems }: Input): readonly Need[] {
  if (TransactItems !== undefined) {
    return TransactItems.flatMap(Object.entries).flatMap(([kind, part]) =>
      tableNeeds(inTransaction[kind] ?? kind, part),
    );
  }
  const tables = TableName === undefined ? Object.keys(RequestItems ?? {}) : [TableName];
  if (tables.length === 0) throw unknown(`the call ${operation} of DynamoDB`);
  return tables.map((name) => [operation, arnOf("dynamodb", `table/${name}${IndexName ? `/index/${IndexName}` : ""}`)]);
}

async function invoke({ lambda }: Services, arn: string, { headers, body }: Request): Promise<Reply> {
  const type = headers["x-amz-invocation-type"];
  const event = JSON.parse(body.toString() || "{}");
  if (type === "Event") void lambda.invokeQueued(arn, event);
  if (type === "Event" || type === "DryRun")
    return { status: type === "Event" ? 202 : 204, headers: {}, body: Buffer.alloc(0) };
  const invoked = await lambda.invoke(arn, event);
  if (invoked.kind === "throttled") return errorReply(429, "TooManyRequestsException", "Rate Exceeded.");
  return invoked.kind === "returned"
    ? jsonReply(200, invoked.result)
    : jsonReply(200, { errorType: "Error", errorMessage: invoked.error }, { "x-amz-function-error": "Unhandled" });
}

async function forward(endpoint: string, { headers, body }: Request): Promise<Reply> {
  const passed = Object.entries(headers).filter(([name]) => /^(x-amz|authorization|content-type)/.test(name));
  // `fetch` would need several times the CPU time.
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    post(endpoint, { method: "POST", headers: Object.fromEntries(passed) }, resolve)
      .on("error", reject)
      .end(body);
  });
  const returned = Object.entries(response.headers).filter(([name]) => /^(x-amz|content-type)/.test(name));
  return {
    status: response.statusCode ?? 502,
    headers: Object.fromEntries(returned.map(([name, value]) => [name, String(value)])),
    body: Buffer.concat(await response.toArray()),
  };
}

const errorReply = (status: number, type: string, message: string): Reply =>
  jsonReply(status, { __type: type, message }, { "x-amzn-errortype": type });

/** An application with a subscription of each kind. */
import { CfnOutput, Duration, SecretValue, type Stack } from "aws-cdk-lib";
import { Role, ServicePrincipal } from "aws-cdk-lib/aws-iam";
import { Code, Function as LambdaFunction, Runtime } from "aws-cdk-lib/aws-lambda";
import { Secret } from "aws-cdk-lib/aws-secretsmanager";
import { Queue } from "aws-cdk-lib/aws-sqs";
import type { Construct } from "constructs";
import { type Cairn, CairnQueue, CairnSubscription } from "../../../cdk/index.ts";
import { routeHandler } from "../../../client/src/index.ts";
import { jsonReply } from "./aws/request.ts";
import type { Rehearsal } from "./rehearsal.ts";

const HOST = "targets.invalid";
const SECRET = `whsec_${Buffer.alloc(24).toString("base64")}`;

/** For the construct `Cairn`. */
export const webhooks = { [`https://${HOST}`]: ["signing"] };

/** The names of the queues. */
export const kinds = ["function", "route", "sqs", "webhook"] as const;

/** Without `cairn`, the targets get no queues and subscriptions. */
export function addTargets(stack: Stack, cairn?: Cairn): void {
  const secretStringValue = SecretValue.unsafePlainText(SECRET);
  const secret = new Secret(stack, "Secret", { secretName: "signing", secretStringValue });
  const targets = {
    function: inlineFunction(
      stack,
      "Function",
      `async ({ Records }) => void (await fetch("https://${HOST}/function", { method: "POST", body: Records[0].body }))`,
    ),
    sqs: new Queue(stack, "Queue", { enforceSSL: true }),
    webhook: { url: `https://${HOST}/webhook`, secret: "signing" },
    route: { function: `https://${HOST}/route`, secret: "signing" },
  };
  new CfnOutput(stack, "QueueUrl", { value: targets.sqs.queueUrl });
  if (cairn === undefined) return;
  for (const kind of kinds) {
    const queue = new CairnQueue(stack, `${kind}-queue`, { cairn, queueName: kind });
    new CairnSubscription(stack, `${kind}-subscription`, { cairn, queue, target: targets[kind] }).node.addDependency(
      secret,
    );
  }
}

/** With a role that allows nothing. */
export const inlineFunction = (scope: Construct, id: string, handler: string, props: object = {}): LambdaFunction =>
  new LambdaFunction(scope, id, {
    code: Code.fromInline(`exports.handler = ${handler};`),
    handler: "index.handler",
    runtime: Runtime.NODEJS_26_X,
    timeout: Duration.seconds(30),
    role: new Role(scope, `${id}Role`, { assumedBy: new ServicePrincipal("lambda.amazonaws.com") }),
    ...props,
  });

/** Returns a function that lists what has arrived so far, as in "webhook: body". */
export function watchTargets(rehearsal: Rehearsal, stack: string): () => Promise<readonly string[]> {
  const { sites, sqs } = rehearsal.account;
  const arrived = new Set<string>();
  const route = routeHandler(
    async ({ Records }) => {
      for (const { body } of Records) arrived.add(`route: ${body}`);
      return { batchItemFailures: [] };
    },
    { secret: SECRET },
  );
  sites.set(HOST, async ({ url = "", headers, body }) => {
    if (url === "/route") {
      const request = { method: "POST", headers: headers as Record<string, string>, body: String(body) };
      return jsonReply(200, await (await route(new Request(`https://${HOST}${url}`, request))).json());
    }
    arrived.add(`${url.slice(1)}: ${body}`);
    return jsonReply(200, {});
  });
  return async () => {
    const { Messages = [] } = await sqs.receiveMessage({ QueueUrl: rehearsal.output(stack, "QueueUrl") });
    for (const { Body } of Messages) arrived.add(`sqs: ${Body}`);
    return [...arrived].toSorted();
  };
}

export async function sendToTargets(rehearsal: Rehearsal, body: string): Promise<void> {
  for (const kind of kinds) await rehearsal.call(`POST /queues/${kind}/messages`, { messages: [{ body }] });
}

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { DynamoDB } from "@aws-sdk/client-dynamodb";
import { SQS } from "@aws-sdk/client-sqs";
import { type Reply, send } from "../../../../local/http/reply.ts";
import { startQueueEngine } from "../../../support/servers/queue-engine.ts";
import { startTableEngine } from "../../../support/servers/table-engine.ts";
import { CloudFormation } from "./cloudformation.ts";
import { callAws } from "./endpoints.ts";
import { type Gateway, startGateway } from "./gateway-server.ts";
import { Iam } from "./iam.ts";
import { Lambda, type Quotas } from "./lambda.ts";
import { jsonReply, type Request } from "./request.ts";
import { REGION, SECRET_KEY, State } from "./state.ts";

export interface Services {
  readonly state: State;
  readonly iam: Iam;
  readonly lambda: Lambda;
  /** The endpoints of Dynoxide and fauxqs. */
  readonly engines: { readonly dynamodb: string; readonly sqs: string };
  /** These two call the engines directly, without IAM. */
  readonly dynamodb: DynamoDB;
  readonly sqs: SQS;
  /** Hosts outside AWS, such as those of webhooks. */
  readonly sites: Map<string, (request: Request) => Reply | Promise<Reply>>;
}

export interface Account extends Services {
  readonly cloudFormation: CloudFormation;
  /** Of the server that answers for all hosts but those of API Gateway. */
  readonly port: number;
  readonly gateway: Gateway;
  /** The errors and warnings that the functions have logged. */
  readonly log: readonly string[];
  stop(): Promise<void>;
}

/** An empty account. */
export async function openAccount(quotas: Quotas): Promise<Account> {
  const folder = await mkdtemp(join(tmpdir(), "cairn-account-"));
  const [tables, queues] = await Promise.all([startTableEngine(folder, false), startQueueEngine()]);
  // It never closes an idle connection, which a busy or frozen function might be about to use.
  const server = createServer({ keepAliveTimeout: 0 }, async (incoming, response) => {
    send(response, await replyTo(services, incoming));
    response.end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const gateway = await startGateway(() => services);

  const state = new State();
  const iam = new Iam(state);
  const direct = { region: REGION, credentials: { accessKeyId: "local", secretAccessKey: SECRET_KEY } };
  const services: Services = {
    state,
    iam,
    lambda: new Lambda(state, iam, { ...quotas, port, gateway, folder }),
    engines: { dynamodb: tables.endpoint, sqs: queues.endpoint },
    dynamodb: new DynamoDB({ ...direct, endpoint: tables.endpoint }),
    sqs: new SQS({ ...direct, endpoint: queues.endpoint, useQueueUrlAsEndpoint: false }),
    sites: new Map(),
  };

  const stop = async (): Promise<void> => {
    await services.lambda.stop();
    await Promise.all([...state.resources.values()].map((resource) => resource.stop?.()));
    server.close().closeAllConnections();
    gateway.close();
    services.dynamodb.destroy();
    services.sqs.destroy();
    await Promise.all([tables.stop(), queues.stop()]);
    await rm(folder, { recursive: true });
  };
  return { ...services, cloudFormation: new CloudFormation(services), port, gateway, log: services.lambda.log, stop };
}

async function replyTo(services: Services, incoming: IncomingMessage): Promise<Reply> {
  const { host = "" } = incoming.headers;
  const [, service] = new RegExp(`^(?:\\w+\\.)?([\\w-]+)\\.${REGION}\\.amazonaws\\.com$`).exec(host) ?? [];
  try {
    const request = Object.assign(incoming, { body: await buffer(incoming), requestId: randomUUID() });
    if (service !== undefined) return await callAws(services, service, request);
    const site = services.sites.get(host);
    if (site === undefined) throw new Error("the account has no such host");
    return await site(request);
  } catch (error) {
    // A caller may give up while it sends.
    if (incoming.complete) services.state.report(`a call of ${host} failed: ${error}`);
    return jsonReply(500, {});
  }
}

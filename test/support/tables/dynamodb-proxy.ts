import {
  Agent,
  createServer,
  request as forward,
  type IncomingMessage,
  type Server,
  type ServerResponse,
} from "node:http";
import type { AddressInfo } from "node:net";
import { type AwsCounts, type AwsTable, awsTableOf } from "./aws-table.ts";

/** Operations that change the table; the others only read. */
const writeOperations = ["PutItem", "UpdateItem", "DeleteItem", "BatchWriteItem", "TransactWriteItems"];

export interface DynamodbProxy {
  /** The address to give to the service as `DYNAMODB_ENDPOINT`. */
  readonly url: string;
  /** Calls seen since the last `reset`, by operation (`X-Amz-Target` without its version). */
  readonly counts: ReadonlyMap<string, number>;
  /** What was billed and refused since the start; only with `TABLE=aws`. */
  readonly aws: Readonly<AwsCounts> | undefined;
  /**
   * From now on lets `n` writes pass (with `operation`: `n` calls of it, and the other writes before and between them) and holds every
   * later one, unapplied and unanswered, until `step` or `reset`. Reads pass. So the product can be looked at, or killed, exactly
   * between its n-th and its next write.
   */
  holdWritesAfter(n: number, operation?: string): void;
  /** Lets the oldest held write pass; resolves when it was applied and answered. */
  step(): Promise<void>;
  /** How many writes are held now. */
  readonly held: number;
  /** Resolves when a write is held (at once if one is). */
  whenHeld(): Promise<void>;
  /** From now on applies each write but cuts the connection instead of answering its first attempt: the client must repeat it. */
  loseAnswers(): void;
  /** Drops what is held unapplied, forgets every fault and count, and goes on passing everything. */
  reset(): void;
  stop(): Promise<void>;
}

interface Answered {
  readonly status: number;
  readonly type: string;
  readonly body: Buffer;
}

interface Held {
  readonly request: IncomingMessage;
  readonly body: Buffer;
  readonly response: ServerResponse;
}

/**
 * Starts an HTTP proxy in front of the DynamoDB endpoint `upstream` on a free port of 127.0.0.1. The product needs no hook for
 * faults: what it sees is an endpoint that is slow, silent, or cuts its connections. With `aws` it is one that behaves as AWS
 * does (the variable `TABLE`).
 */
export async function startDynamodbProxy(upstream: string, aws = awsTableOf()): Promise<DynamodbProxy> {
  const { hostname: host, port } = new URL(upstream);
  const agent = new Agent({ keepAlive: true });
  const counts = new Map<string, number>();
  const held: Held[] = [];
  const lost = new Set<string>();
  let losing = false;
  let writesLeft = Number.POSITIVE_INFINITY;
  let counted: string | undefined;
  let holding = false;
  let waiting: (() => void)[] = [];

  const ask = (request: IncomingMessage, operation: string, body: Buffer): Promise<Answered> =>
    new Promise((resolve, reject) => {
      const { method, url: path } = request;
      const changed = operation === operationOf(request) ? {} : { "x-amz-target": `DynamoDB_20120810.${operation}` };
      const about = { ...request.headers, ...changed, "content-length": body.length };
      const onward = forward({ host, port, method, path, headers: about, agent }, (incoming) => {
        const {
          statusCode: status = 502,
          headers: { "content-type": type = "application/x-amz-json-1.0" },
        } = incoming;
        readAll(incoming).then((answer) => resolve({ status, type, body: answer }), reject);
      });
      onward.once("error", reject);
      onward.end(body);
    });

  const askAws = async ({ request, body }: Held, table: AwsTable): Promise<Answered> => {
    const json = JSON.parse(body.toString());
    const { status, body: answer } = await table.call(operationOf(request), json, async (operation, wanted) => {
      const answered = await ask(request, operation, wanted === json ? body : Buffer.from(JSON.stringify(wanted)));
      return { status: answered.status, body: JSON.parse(answered.body.toString()) };
    });
    return { status, type: "application/x-amz-json-1.0", body: Buffer.from(JSON.stringify(answer)) };
  };

  /** Sends the call on; resolves when the endpoint has answered, whether or not the answer is given to the client. */
  const pass = async (call: Held, answer: boolean): Promise<void> => {
    const operation = operationOf(call.request);
    try {
      const { status, type, body } = await (aws === undefined
        ? ask(call.request, operation, call.body)
        : askAws(call, aws));
      if (!answer) call.response.destroy();
      else call.response.writeHead(status, { "content-type": type, "content-length": body.length }).end(body);
    } catch {
      call.response.destroy();
    }
  };

  const answers = (call: Held): boolean => {
    if (!losing) return true;
    // An attempt repeats the body of the first one, its client request token included.
    const attempt = call.body.toString("latin1");
    if (lost.has(attempt)) return true;
    lost.add(attempt);
    return false;
  };

  const accept = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const call: Held = { request, response, body: await readAll(request) };
    const operation = operationOf(request);
    counts.set(operation, (counts.get(operation) ?? 0) + 1);
    if (!writeOperations.includes(operation)) return pass(call, true);
    if (counted === undefined || operation === counted) {
      holding ||= writesLeft === 0;
      writesLeft -= 1;
    }
    if (!holding) return pass(call, answers(call));
    held.push(call);
    // A killed or impatient client takes its call away: it is then never applied.
    response.once("close", () => {
      const index = held.indexOf(call);
      if (index >= 0) held.splice(index, 1);
    });
    for (const wake of waiting.splice(0)) wake();
  };

  // By default, Node closes an idle connection after a few seconds, which resets a call that the SDK sends at that moment.
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    accept(request, response).catch(() => response.destroy());
  });
  const url = await listen(server);

  return {
    url,
    counts,
    aws: aws?.counts,
    get held() {
      return held.length;
    },
    holdWritesAfter(n, operation) {
      writesLeft = n;
      counted = operation;
      holding = false;
    },
    step() {
      const next = held.shift();
      return next === undefined ? Promise.resolve() : pass(next, answers(next));
    },
    whenHeld: () => (held.length > 0 ? Promise.resolve() : new Promise((resolve) => waiting.push(resolve))),
    loseAnswers() {
      losing = true;
    },
    reset() {
      for (const call of held.splice(0)) call.response.destroy();
      waiting = [];
      counts.clear();
      lost.clear();
      losing = false;
      holding = false;
      writesLeft = Number.POSITIVE_INFINITY;
    },
    async stop() {
      agent.destroy();
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

/** `DynamoDB_20120810.PutItem` → `PutItem`. */
function operationOf(request: IncomingMessage): string {
  const header = request.headers["x-amz-target"];
  return typeof header === "string" ? (header.split(".")[1] ?? header) : "";
}

async function readAll(request: IncomingMessage): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for await (const chunk of request) chunks.push(chunk as Buffer);
  return Buffer.concat(chunks);
}

async function listen(server: Server): Promise<string> {
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.listen(0, "127.0.0.1", resolve);
  });
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

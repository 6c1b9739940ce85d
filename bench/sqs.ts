/** Compares the calls of SQS with the native ones: one service, one HTTP client, and rounds that take turns. */
import { Agent, request } from "node:http";
import { text } from "node:stream/consumers";
import { startService } from "../test/support/servers/service.ts";
import { stopOnInterrupt } from "./support/interrupt.ts";
import { bodies, queueName } from "./support/material.ts";
import { percentile } from "./support/rate.ts";

/** Concurrent callers, each with its own queue. */
const LOOPS = 8;
/** Of each caller, in each round. */
const CALLS = 25;
const WARM_UP_ROUNDS = 3;
const ROUNDS = 11;
const LEAST_RATIO = 0.8;

const verbs = ["send", "receive", "delete"] as const;

type Call = readonly [path: string, headers: Record<string, string>, body: string];

/** `given`: the body of a send, or the handle of a delete. */
type Api = Readonly<Record<(typeof verbs)[number], (queue: string, given: string) => Call>>;

const nativeCall = (path: string, body: object): Call => [
  path,
  { "content-type": "application/json" },
  JSON.stringify(body),
];

const jsonCall = (action: string, fields: object): Call => [
  "/",
  { "content-type": "application/x-amz-json-1.0", "x-amz-target": `AmazonSQS.${action}` },
  JSON.stringify(fields),
];

const queryCall = (Action: string, fields: object): Call => [
  "/",
  { "content-type": "application/x-www-form-urlencoded" },
  String(new URLSearchParams({ Action, ...fields })),
];

const sqsApi = (call: typeof jsonCall): Api => ({
  send: (QueueUrl, MessageBody) => call("SendMessage", { QueueUrl, MessageBody }),
  receive: (QueueUrl) => call("ReceiveMessage", { QueueUrl }),
  delete: (QueueUrl, ReceiptHandle) => call("DeleteMessage", { QueueUrl, ReceiptHandle }),
});

const apis: Readonly<Record<string, Api>> = {
  native: {
    send: (queue, body) => nativeCall(`/queues/${queue}/messages`, { messages: [{ body }] }),
    receive: (queue) => nativeCall(`/queues/${queue}/deliveries`, {}),
    delete: (_, id) => nativeCall("/deliveries/accept", { deliveryIds: [id] }),
  },
  "SQS, JSON": sqsApi(jsonCall),
  "SQS, query": sqsApi(queryCall),
};

/** False if a call of SQS is too slow. */
export async function measureSqs(print: (line: string) => void): Promise<boolean> {
  const service = await startService();
  const stop = stopOnInterrupt(async () => void (await service.stop()));
  const rows = Object.entries(apis).map(([name, api]) => ({ name, api, rounds: [] as (readonly number[])[] }));
  try {
    for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
      for (const { api, rounds } of round % 2 === 0 ? rows : rows.toReversed()) {
        const rates = await measureRound(service.baseUrl, api);
        if (round >= 0) rounds.push(rates);
      }
    }
  } finally {
    agent.destroy();
    await stop();
  }
  print(
    `Calls a second (ratio to native): ${LOOPS} callers, one message of 300 B a call, medians of ${ROUNDS} rounds\n`,
  );
  const printRow = (...cells: readonly string[]): void =>
    print(
      cells
        .map((cell) => cell.padEnd(16))
        .join("")
        .trimEnd(),
    );
  printRow("", ...verbs);
  let isMet = true;
  for (const { name, rounds } of rows) {
    const cells = verbs.map((_, v) => {
      const rates = rounds.map((round) => round[v] ?? 0);
      const ratio = median(rates.map((rate, r) => rate / (rows[0]?.rounds[r]?.[v] ?? Number.NaN)));
      isMet &&= ratio >= LEAST_RATIO;
      return `${Math.round(median(rates))} (${ratio.toFixed(2)})`;
    });
    printRow(name, ...cells);
  }
  if (!isMet) print(`\nA ratio is below ${LEAST_RATIO}.`);
  return isMet;
}

const median = (values: readonly number[]): number =>
  percentile(
    values.toSorted((a, b) => a - b),
    0.5,
  );

/** Fills new queues, receives their messages, and deletes them. Returns the rate of each verb. */
async function measureRound(url: string, api: Api): Promise<readonly number[]> {
  const callers = Array.from({ length: LOOPS }, () => ({ queue: queueName(), given: [...bodies(CALLS, 300)] }));
  for (const { queue } of callers) await post(url, jsonCall("CreateQueue", { QueueName: queue }));
  const rates: number[] = [];
  for (const verb of verbs) {
    const startMs = performance.now();
    await Promise.all(
      callers.map(async ({ queue, given }) => {
        for (const [i, one] of given.entries()) {
          const answer = await post(url, api[verb](queue, one));
          // After an empty receive, the delete is refused.
          if (verb === "receive") given[i] = /(?:deliveryId|ReceiptHandle)\W+([\w-]+)/.exec(answer)?.[1] ?? "";
        }
      }),
    );
    rates.push((LOOPS * CALLS * 1_000) / (performance.now() - startMs));
  }
  return rates;
}

/** Not `fetch`, whose own work would hide a difference. */
const agent = new Agent({ keepAlive: true });

const post = (url: string, [path, headers, body]: Call): Promise<string> =>
  new Promise((resolve, reject) => {
    request(url + path, { method: "POST", headers, agent }, (response) =>
      text(response).then(
        (answer) => (Number(response.statusCode) < 300 ? resolve(answer) : reject(new Error(answer))),
        reject,
      ),
    )
      .on("error", reject)
      .end(body);
  });

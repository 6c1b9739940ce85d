import { setTimeout as sleep } from "node:timers/promises";
import { onTestFinished } from "vitest";
import type { Target } from "../../../shared/domain/push.ts";
import type { Functions } from "../../../shared/edge/push/function.ts";
import type { SqsQueue } from "../../../shared/edge/push/sqs.ts";
import { createTargets } from "../../../shared/edge/push/targets.ts";
import { withLog } from "../../../shared/telemetry/log.ts";
import { inSimulatedTime } from "../../simulation/scheduler/scheduler.ts";
import { numerals } from "../../support/names.ts";
import { Deployment } from "./deployment.ts";
import { secret } from "./support.ts";

export interface Pushed {
  readonly messageId: string;
  readonly body: string;
  readonly cairn: { readonly countsIfBlocked: boolean; readonly returned?: true };
}

export interface Receivers {
  readonly invoke?: (records: readonly Pushed[]) => ReturnType<Functions["invoke"]>;
  readonly post?: (body: string) => Promise<Response>;
  /** A route's proxy. It returns the status, and with 200 the route has handled all records. */
  readonly route?: (records: readonly Pushed[]) => Promise<number>;
  readonly send?: SqsQueue["send"];
}

export const messagesOf = (count: number, prefix = "") => numerals(count).map((n) => ({ body: prefix + n }));

/** A response that fails all these records, with marks. */
export const failing = (records: readonly Pushed[], cairn?: object) => ({
  result: { batchItemFailures: records.map(({ messageId }) => ({ itemIdentifier: messageId })), cairn },
});

export const idsOf = (records: readonly Pushed[]) => records.map(({ messageId }) => messageId);

/** Runs the scene in simulated time. The queue `orders` is pushed to the one receiver, and has the dead-letter queue `failed`. */
export async function pushing(
  { invoke, post, route, send }: Receivers,
  { maxDeliveries = 1, tenants, maxPerTenant, partitions, ...push }: Record<string, number | boolean>,
  scene: (orders: Orders) => Promise<void>,
): Promise<void> {
  const targets = createTargets({
    functions: {
      region: "",
      check: async () => {},
      invoke: async (_, event) => invoke?.(JSON.parse(event).Records) ?? failing([]),
    },
    webhooks: {
      secretFor: async () => secret,
      async send(_, { body, headers }) {
        if (route === undefined) return post?.(String(body)) ?? new Response();
        const status = await route(JSON.parse(String(body)).Records);
        return Response.json({ call: new Headers(headers).get("webhook-id"), batchItemFailures: [] }, { status });
      },
    },
    sqs: async () => ({ check: async () => {}, send: async (...given) => send?.(...given) ?? {} }),
  });
  const aws = new Deployment(targets.call);
  onTestFinished(() => aws.close());
  const orders = await ordersOf(aws);
  const other = send ? { sqs: "https://sqs.eu-west-1.amazonaws.com/000000000000/q" } : { function: "ship" };
  const url = "https://hooks.test/in";
  const target: Target = route ? { function: url, secret: "shop" } : post ? { url, secret: "shop" } : other;
  await orders.call("PUT", "/queues/failed", {});
  await orders.call("PUT", "/queues/orders", {
    maxDeliveries,
    tenants,
    maxPerTenant,
    partitions,
    deadLetterQueue: "failed",
    push: { target, ...push },
  });
  await aws.asleep();
  await inSimulatedTime(() =>
    withLog(
      () => {},
      async () => {
        try {
          await scene(orders);
        } finally {
          // Ends a dispatcher that still has work.
          aws.onBell = () => {};
          aws.aheadMs += aws.timeoutMs;
          await aws.asleep();
        }
      },
    ),
  );
}

type Orders = Awaited<ReturnType<typeof ordersOf>>;

async function ordersOf(aws: Deployment) {
  const fetch = await aws.openApi();
  const call = async (method: string, path: string, body?: object) => {
    const response = await fetch(path, { method, ...(body && { body: JSON.stringify(body) }) });
    if (response.status >= 300) throw new Error(await response.text());
    return JSON.parse(await response.text());
  };
  return {
    aws,
    call,
    send: (messages: readonly object[]) => call("POST", "/queues/orders/messages", { messages }),
    bodiesOn: async (queue: string): Promise<string[]> =>
      (await call("GET", `/queues/${queue}/messages?limit=500`)).messages.map(({ body }: Pushed) => body),
    /** Returns the simulated seconds that have passed. */
    async until(isDone: () => unknown, mostSeconds = 400): Promise<number> {
      const startMs = Date.now();
      while (!(await isDone())) {
        if (Date.now() > startMs + mostSeconds * 1_000) throw new Error(`not done after ${mostSeconds} s`);
        await sleep(250);
      }
      return (Date.now() - startMs) / 1_000;
    },
  };
}

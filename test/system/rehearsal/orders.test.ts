// tags: nightly needs-lambda
import { setTimeout as sleep } from "node:timers/promises";
import { Stack } from "aws-cdk-lib";
import { expect, test } from "vitest";
import { Cairn } from "../../../cdk/index.ts";
import type { QueueWithStats } from "../../../client/src/api.ts";
import { ShopStack } from "../../../examples/serverless/stack.ts";
import { isFull } from "../../support/suite/size.ts";
import { rehearse } from "./rehearsal.ts";
import { countFinished, placeOrder } from "./shop.ts";
import { useSynthesis } from "./synthesize.ts";

const ORDERS = isFull ? 400 : 60;
const queues = ["payments", "receipts"];
const synthesize = useSynthesis();

test(
  `the serverless example finishes ${ORDERS} orders with the ten executions of a new account, and drops none`,
  { timeout: 1_200_000 },
  () =>
    rehearse(
      async (rehearsal) => {
        const { lambda } = rehearsal.account;
        await rehearsal.deploy(
          synthesize((app) => new ShopStack(app, "Shop", new Cairn(new Stack(app, "Messages"), "Cairn"))),
        );
        for (const queue of queues) await rehearsal.call(`PATCH /queues/${queue}`, { maxDeliveries: 3 });
        // With a backlog, the subscriptions want more executions than there are, however fast this machine is.
        await rehearsal.call("PATCH /queues/payments", { push: { paused: true } });
        await Promise.all(
          [0, 1].map(async (first) => {
            for (let id = first; id < ORDERS; id += 2) await placeOrder(rehearsal, id);
          }),
        );
        await rehearsal.call("PATCH /queues/payments", { push: { paused: false } });

        const statistics = () =>
          Promise.all(queues.map((queue) => rehearsal.call<QueueWithStats>(`GET /queues/${queue}`)));
        const isOver = async () => {
          // Each question takes an execution, too.
          await sleep(2_000);
          const all = await statistics();
          expect(all).toMatchObject(
            queues.map(() => ({ maxDeliveries: 3, stats: { dropped: "0", deadLettered: "0" } })),
          );
          return all.every(({ stats }) => stats.settled === String(ORDERS));
        };
        await rehearsal.until("all orders", isOver, 600_000);

        expect(await countFinished(rehearsal)).toBe(ORDERS);
        expect(lambda.peak).toBe(10);
        expect(lambda.throttles).toBeGreaterThan(0);
      },
      // A throttled call of Cairn may fail the application's functions. Those of Cairn must not fail.
      { executions: 10, tolerated: /^Shop\/\w+ failed/ },
    ),
);

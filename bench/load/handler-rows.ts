/** One client with many handlers: it asks for more messages while it still works on others. */

import { newGtrid } from "../../client/src/coordinator/branch.ts";
import { SharedCalls } from "../../client/src/coordinator/shared-calls.ts";
import type { Connection } from "../../client/src/http/connection.ts";
import { type Client, client, type Delivery } from "../support/client.ts";
import { bodies, newXid } from "../support/material.ts";
import type { AwsService } from "./aws-service.ts";
import { costOfEach } from "./drain.ts";
import type { LoadRow } from "./load-row.ts";

const MESSAGES = 500;
const PER_CALL = 100;

type Handle = (c: Client) => (delivery: Delivery) => Promise<void>;

const accept: Handle = (c) => (delivery) => c.accept([delivery]);

const acceptInBranch: Handle =
  (c) =>
  async ({ deliveryId }) => {
    const xid = newXid();
    await c.verb(xid, "prepare", { accept: [deliveryId] });
    await c.verb(xid, "commit");
  };

/** As `db.consume` does it. */
const acceptInSharedCalls: Handle = (c) => {
  const connection = { retryForMs: 30_000, call: (_, path, options) => c.post(path, options?.body) } as Connection;
  const { signal } = new AbortController();
  const prepares = new SharedCalls(connection, "prepare", signal);
  const commits = new SharedCalls(connection, "commit", signal);
  return async (delivery) => {
    const gtrid = newGtrid();
    await prepares.call(gtrid, { accepted: [delivery], sent: [] }, {});
    await commits.call(gtrid, undefined, {});
  };
};

const handlers = (count: number, what: string, handleWith: Handle, group?: string): LoadRow<AwsService> => ({
  name: `handlers: ${count}, ${what}`,
  measure: async (service) => {
    const c = client(service.fetch);
    const handle = handleWith(c);
    const queue = await c.newQueue();
    for (let i = 0; i < MESSAGES; i += PER_CALL) await c.enqueue(queue, bodies(PER_CALL, 300), () => ({ group }));
    const startMs = performance.now();
    const cost = await costOfEach(service, async () => {
      const working = new Set<Promise<unknown>>();
      for (let left = MESSAGES; left > 0;) {
        if (working.size === count) await Promise.race(working);
        for (const delivery of await c.acquire(queue, count - working.size, 5)) {
          const work: Promise<unknown> = handle(delivery).then(() => working.delete(work));
          working.add(work);
          left--;
        }
      }
      await Promise.all(working);
      return MESSAGES;
    });
    const perSecond = (MESSAGES * 1000) / (performance.now() - startMs);
    return { perSecond, ...cost, limits: [{ of: "left", measured: await c.unsettled(queue), atMost: 0 }] };
  },
});

export const handlerRows: readonly LoadRow<AwsService>[] = [
  handlers(1, "no group", accept),
  handlers(1, "one group", accept, "g"),
  handlers(32, "one group", accept, "g"),
  handlers(20, "two phases", acceptInBranch),
  handlers(20, "two phases, shared calls", acceptInSharedCalls),
];

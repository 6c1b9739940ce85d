import { type PartInput, packBody, packXids } from "../../test/support/steps/packs.ts";
import { client, exactly } from "../support/client.ts";
import { bodies } from "../support/material.ts";
import { costOf, dearest, type Row, rounds } from "./row.ts";

const PARTS = 20;

/** An order is sent in one transaction, and accepted in another, which sends a receipt. */
const exampleIn = (bytes: number, ceiling?: number): Row => ({
  name: `the README's example in packs of ${PARTS}, with bodies of ${bytes} B`,
  measure: async ({ baseUrl }) => {
    const c = client(baseUrl);
    const [orders, receipts] = [await c.newQueue(), await c.newQueue()];
    const sending = (queue: string): readonly PartInput[] =>
      bodies(PARTS, bytes).map((body) => ({ send: [[queue, { body, contentType: "application/json" }]] }));
    const inPack = async (parts: readonly PartInput[]): Promise<void> => {
      const { xid } = packXids(PARTS);
      await c.verb(xid, "prepare", packBody(parts));
      await c.verb(xid, "commit");
    };
    const consume = async (parts: readonly PartInput[]): Promise<void> =>
      inPack((await exactly(c, orders, PARTS)).map(({ deliveryId }, i) => ({ ...parts[i], accept: deliveryId })));
    const costs = await rounds(async () => {
      const sends = await costOf(c, () => inPack(sending(orders)));
      const accepts = await costOf(c, () => consume([]));
      const example = await costOf(c, () => inPack(sending(orders)).then(() => consume(sending(receipts))));
      return { sends, accepts, example };
    });
    const perMessage = (step: "sends" | "accepts" | "example", unit: "wru" | "rru"): number =>
      dearest(
        costs.map((cost) => cost[step]),
        unit,
      ) / PARTS;
    return [
      { of: "WRU a message: a pack of sends", measured: perMessage("sends", "wru") },
      { of: "WRU a message: an acquire, and a pack of accepts", measured: perMessage("accepts", "wru") },
      { of: "WRU a message: both, and a receipt", measured: perMessage("example", "wru"), ceiling },
      { of: "RRU a message: both, and a receipt", measured: perMessage("example", "rru") },
    ];
  },
});

export const packRows: readonly Row[] = [exampleIn(40, 3), exampleIn(300, 3)];

/** Packs that calls over HTTP make. Of each two, one is prepared, and the other is unpacked by the rollback of its part 2. */
import type { Client } from "../../support/http/client.ts";
import { expectXa } from "../../support/steps/moves.ts";
import { type PartInput, packBody, packXids } from "../../support/steps/packs.ts";
import { withValues } from "../../support/steps/results.ts";
import { declare, lease, send, sendAndLease, type Work } from "../stage.ts";

export const plainPacks: Work = async ({ c }) => {
  await declare(c, { "parts-in": {}, "parts-a": {}, "parts-b": {} });
  for (const [name, digit] of Object.entries({ packed: "a", unpacked: "b" })) {
    await send(c, "parts-in", `${name} 0`, `${name} 2`);
    const parts: readonly PartInput[] = [
      { accept: await lease(c, "parts-in", `${name} 0`), send: [["parts-a", { body: `${name} 0` }]] },
      {
        send: [
          ["parts-a", { body: `${name} 1` }],
          ["parts-b", { body: `${name} 1`.padEnd(30_000, ".") }],
        ],
      },
      { accept: await lease(c, "parts-in", `${name} 2`) },
      {
        send: [
          ["parts-a", { body: `${name} 3`, delaySeconds: 600 }],
          ["parts-b", { body: `${name} 3`, headers: { a: 1 } }],
        ],
      },
    ];
    await prepare(c, name, digit, packBody(parts));
  }
};

/** Their parts have keys, groups, priorities, tenants and results. */
export const packsWithKeys: Work = async ({ c }) => {
  for (const [name, digit] of Object.entries({ packed: "c", unpacked: "d" })) {
    const [input, output] = [`${name}-jobs`, `${name}-mixed`];
    await declare(c, { [input]: {}, [output]: { priorities: 3, tenants: true } });
    const first = await sendAndLease(c, input, { body: "first", key: "first" });
    const third = await sendAndLease(c, input, { body: "third", key: "third" });
    const body = packBody([
      { accept: first, send: [[output, { body: "grouped", group: "g" }]] },
      { send: [[output, { body: "keyed", key: "k", priority: 0 }]] },
      { accept: third, send: [[output, { body: "urgent", priority: 9, key: "u" }]] },
      { send: [1, 2].map((n) => [output, { body: `acme ${n}`, priority: 9, tenant: "acme", maxPerTenant: 1 }]) },
    ]);
    await prepare(c, name, digit, { ...withValues([first, third], ["one", "three"]), ...body });
  }
};

async function prepare(c: Client, name: string, digit: string, body: ReturnType<typeof packBody>): Promise<void> {
  const { xid, parts } = packXids(body.parts.length, digit.repeat(40));
  expectXa(await c.prepare(xid, body), "XA_OK");
  if (name === "unpacked") expectXa(await c.rollback(String(parts[2]), { delaySeconds: 600 }), "XA_OK");
}

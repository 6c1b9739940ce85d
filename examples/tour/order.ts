import { check, say } from "./output.ts";
import type { Stage } from "./stage.ts";
import { attach, drain } from "./steps.ts";

export async function orderFollowsPersistence(stage: Stage): Promise<void> {
  say("This queue stores every message. So a persistent one must not overtake a transient one.");
  await stage.call("PUT", "/queues/ledger", { messageDurability: "always" });
  const modes = ["transient", "persistent", "transient", "persistent"];
  const messages = modes.map((deliveryMode, i) => ({ body: `entry ${i + 1}`, deliveryMode }));
  await stage.call("POST", "/queues/ledger/messages", { messages }, await attach(stage, "bookkeeping"));
  await stage.kill();
  const batches = await stage.items(/^QUEUE#ledger#.* M#/);
  if (batches)
    check(
      "all four were stored together, before the answer",
      batches.map(({ live }) => live),
      [4],
    );
  await stage.start();
  check(
    "they arrive in their order",
    await drain(stage, "ledger"),
    messages.map(({ body }) => body),
  );
}

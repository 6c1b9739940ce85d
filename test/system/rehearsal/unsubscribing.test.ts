// tags: nightly needs-lambda
import { type App, Stack } from "aws-cdk-lib";
import { expect, test, vi } from "vitest";
import { Cairn } from "../../../cdk/index.ts";
import type { Deliveries, QueueWithStats } from "../../../client/src/api.ts";
import { rehearse } from "./rehearsal.ts";
import { useSynthesis } from "./synthesize.ts";
import { addTargets, kinds, sendToTargets, watchTargets, webhooks } from "./targets.ts";

// On a busy machine, a function may give up starting the dispatcher, and the next schedule comes after a minute.
vi.setConfig({ testTimeout: 900_000 });

const synthesize = useSynthesis();

test.each([
  ["its own stack, with exports,", "Targets", "strong"],
  ["its own stack, with weak references,", "Targets", "weak"],
  ["Cairn's stack", "Messages", "strong"],
])(
  "an application in %s is unsubscribed when it is deployed without its queues and subscriptions",
  (_, name, strength) => {
    const addStacks = (isSubscribed: boolean) => (app: App) => {
      app.node.setContext("@aws-cdk/core:defaultCrossStackReferences", strength);
      const messages = new Stack(app, "Messages");
      const cairn = new Cairn(messages, "Cairn", { webhooks });
      addTargets(name === "Messages" ? messages : new Stack(app, name), isSubscribed ? cairn : undefined);
    };

    return rehearse(async (rehearsal) => {
      const arrived = watchTargets(rehearsal, name);
      const expected = kinds.map((kind) => expect.stringMatching(`^${kind}: .*first`));
      await rehearsal.deploy(synthesize(addStacks(true)));
      await sendToTargets(rehearsal, "first");
      await rehearsal.until("the first messages", async () => (await arrived()).length === kinds.length);
      // A dispatcher that still runs may use its cached subscription, whose permission is about to be deleted.
      await rehearsal.until("the dispatchers to end", () => rehearsal.account.lambda.isIdle);

      await rehearsal.deploy(synthesize(addStacks(false)));
      await sendToTargets(rehearsal, "second");
      await rehearsal.runSchedules();
      await rehearsal.until("the functions to end", () => rehearsal.account.lambda.isIdle);

      expect(await arrived()).toEqual(expected);
      for (const kind of kinds) {
        expect((await rehearsal.call<QueueWithStats>(`GET /queues/${kind}`)).push).toBeUndefined();
        const { deliveries } = await rehearsal.call<Deliveries>(`POST /queues/${kind}/deliveries`, { waitSeconds: 20 });
        expect(deliveries).toMatchObject([{ body: "second", redelivered: false }]);
      }
    });
  },
);

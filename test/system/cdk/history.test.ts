// tags: nightly
import { Stack } from "aws-cdk-lib";
import { Template } from "aws-cdk-lib/assertions";
import { expect, test } from "vitest";
import { Cairn } from "../../../cdk/cairn.ts";
import { CairnQueue } from "../../../cdk/queue.ts";
import { historyByMode } from "../../../shared/domain/history.ts";
import { defaultSettings } from "../../../shared/domain/queue.ts";
import { serviceOf } from "../../../shared/runtime/aws.ts";
import { useSqs } from "../../api/sqs/support.ts";
import { emptyApp, resourcesOf } from "./synthesized.ts";

const service = useSqs();

test.each([
  [undefined, "failures"],
  ["all", "all"],
] as const)("with history: %s, every function keeps %s", (history, mode) => {
  const stack = new Stack(emptyApp(), "Shop");
  new Cairn(stack, "Cairn", { sqs: true, history });
  const kept = resourcesOf(Template.fromStack(stack), "AWS::Lambda::Function").map(([, { Properties }]) => {
    const env = {
      ...Object(Properties.Environment).Variables,
      DYNAMODB_ENDPOINT: service.url,
      SQS_ENDPOINT: service.url,
    };
    return serviceOf(env)
      .openCall(() => 30_000)
      .history.of({ name: "q", generation: "g", settings: defaultSettings });
  });

  expect(new Set(kept)).toEqual(new Set([historyByMode[mode]]));
});

test("a queue passes its history on, and a wrong one is refused", () => {
  const stack = new Stack(emptyApp(), "Shop");
  const cairn = new Cairn(stack, "Cairn");
  new CairnQueue(stack, "Orders", { cairn, queueName: "orders", history: historyByMode.all });

  Template.fromStack(stack).hasResourceProperties("Custom::CairnQueue", {
    Settings: JSON.stringify({ history: historyByMode.all }),
  });
  const history = { doneSeconds: -1, failedSeconds: 0 };
  expect(() => new CairnQueue(stack, "Wrong", { cairn, queueName: "wrong", history })).toThrow("history.doneSeconds");
  expect(() => new Cairn(stack, "On", { history: "on" as never })).toThrow('must be "all", "failures" or "off"');
});

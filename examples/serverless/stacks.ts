import { type App, CfnOutput, RemovalPolicies, Stack } from "aws-cdk-lib";
import { Cairn } from "../../cdk/index.ts";
import { trialStack, turnOffBackups } from "../../cdk/trial.ts";
import { PostgresShopStack } from "./postgres/stack.ts";
import { ShopStack } from "./stack.ts";

/** Adds Cairn's stack and the shop's. With `-c trial=NAME`, deleting them deletes all their data. */
export function addStacks(app: App): void {
  // Both shops have the same queues, so an app has only one of them.
  const Shop = app.node.tryGetContext("database") === "postgres" ? PostgresShopStack : ShopStack;
  const trial = app.node.tryGetContext("trial");
  if (trial === undefined) {
    const messages = new Stack(app, "Messages");
    const cairn = new Cairn(messages, "Cairn");
    new CfnOutput(messages, "ApiUrl", { value: cairn.baseUrl });
    new Shop(app, "Shop", cairn);
  } else {
    const { cairn } = trialStack(app, trial, {}, "MessagesTrial");
    const shop = new Shop(app, `ShopTrial-${trial}`, cairn);
    RemovalPolicies.of(shop).destroy();
    turnOffBackups(shop);
  }
}

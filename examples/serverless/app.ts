import { App, Stack, Validations } from "aws-cdk-lib";
import { AwsSolutionsChecks } from "cdk-nag";
import { bundleFunctions } from "../../cdk/bundle.ts";
import { Cairn } from "../../cdk/index.ts";
import { ShopStack } from "./stack.ts";

// The package `cairn-cdk` contains these bundles, so your own app needs no such line.
await bundleFunctions();

const app = new App();
new ShopStack(app, "Shop", new Cairn(new Stack(app, "Messages"), "Cairn"));
Validations.of(app).addPlugins(new AwsSolutionsChecks(app));

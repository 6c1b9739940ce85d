import { App, Validations } from "aws-cdk-lib";
import { AwsSolutionsChecks } from "cdk-nag";
import { bundleFunctions } from "../../cdk/bundle.ts";
import { addStacks } from "./stacks.ts";

// The package `cairn-cdk` contains these bundles, so your own app needs no such line.
await bundleFunctions();

const app = new App();
addStacks(app);
Validations.of(app).addPlugins(new AwsSolutionsChecks(app));

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";

const folder = resolve(process.env.LAMBDA_RIC ?? "/", "node_modules/aws-lambda-ric");

/** The main module of AWS's runtime client for Node, which `.ci/runtime-client` installs. */
export const runtimeClient: string = join(folder, "index.mjs");

/** Without its install scripts, the package lacks its compiled part. */
export const hasRuntimeClient = (): boolean => existsSync(join(folder, "rapid-client.node"));

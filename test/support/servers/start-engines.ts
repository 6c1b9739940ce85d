import { readSettings } from "../../../local/settings.ts";
import { onShutdown } from "../../../local/shutdown.ts";
import { openEngines } from "./engines.ts";

/** Starts only the engines, with their files in CAIRN_DATA, and prints the variables that a service needs to use them. */
let stop = async (): Promise<void> => {};
onShutdown(() => stop());
const engines = await openEngines({ dataDir: readSettings(process.env).dataDir });
stop = engines.stop;
process.stdout.write(`DYNAMODB_ENDPOINT=${engines.dynamodbEndpoint}\nSQS_ENDPOINT=${engines.sqsEndpoint}\n`);

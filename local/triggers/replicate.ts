import { parentPort, workerData } from "node:worker_threads";
import { replicaFeed } from "../../cdk/routes.ts";
import { loadLambda } from "../handlers.ts";
import { logLine } from "../json-log.ts";
import { StreamSource, type TableStream } from "./stream-source.ts";

/** The thread that updates one replica, with the Lambda function's environment. Any message stops it. */
const source = new StreamSource({
  ...(workerData as TableStream),
  ...replicaFeed,
  handler: await loadLambda(replicaFeed.lambda),
  log: (line) => logLine(`replica ${process.env.CAIRN_REPLICA_TABLE}: ${line}`),
});
parentPort?.once("message", async () => {
  await source.stop();
  process.exit();
});
